// Runs Curator's recipes against each port in the arguments, and prints what they did.

import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.*;
import java.util.concurrent.*;
import org.apache.curator.framework.*;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.*;
import org.apache.curator.framework.recipes.nodes.PersistentTtlNode;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.retry.RetryNTimes;

public class Recipes {
    static final List<String> errors = new CopyOnWriteArrayList<>();
    static final RetryNTimes retry = new RetryNTimes(10, 100);
    static String port;

    public static void main(String[] ports) throws Exception {
        for (String one : ports) {
            port = one;
            errors.clear();
            try (CuratorFramework ann = connect(); CuratorFramework bob = connect()) {
                run(ann, bob);
            }
        }
        System.exit(0);
    }

    static CuratorFramework connect() {
        CuratorFramework client = CuratorFrameworkFactory.newClient("127.0.0.1:" + port, retry);
        client.getUnhandledErrorListenable().addListener((text, error) -> errors.add(text + error));
        client.start();
        return client;
    }

    static void say(String what, Object... results) {
        System.out.println(port + " " + what + ": " + Arrays.toString(results));
    }

    static void run(CuratorFramework ann, CuratorFramework bob) throws Exception {
        say("config", ann.getConfig().forEnsemble().length);

        var mine = new InterProcessMutex(ann, "/curator/lock");
        var yours = new InterProcessMutex(bob, "/curator/lock");
        boolean first = mine.acquire(60, SECONDS), both = yours.acquire(0, SECONDS);
        mine.release();
        say("mutex", first, both, yours.acquire(60, SECONDS));

        var reader = new InterProcessReadWriteLock(ann, "/curator/rw");
        var other = new InterProcessReadWriteLock(bob, "/curator/rw");
        reader.readLock().acquire();
        say("read-write lock", other.writeLock().acquire(0, SECONDS), other.readLock().acquire(60, SECONDS));

        var counter = new DistributedAtomicLong(ann, "/curator/count", retry);
        counter.add(41L);
        say("counter", counter.increment().postValue());

        new SimpleDistributedQueue(ann, "/curator/queue").offer("job".getBytes());
        say("queue", new String(new SimpleDistributedQueue(bob, "/curator/queue").take()));

        var barrier = new DistributedBarrier(ann, "/curator/barrier");
        barrier.setBarrier();
        boolean early = barrier.waitOnBarrier(0, SECONDS);
        new DistributedBarrier(bob, "/curator/barrier").removeBarrier();
        say("barrier", early, barrier.waitOnBarrier(60, SECONDS));

        var events = new LinkedBlockingQueue<Object>();
        try (var cache = CuratorCache.build(bob, "/curator/cache")) {
            cache.listenable().addListener((type, old, now) -> events.add(type));
            cache.start();
            ann.create().forPath("/curator/cache");
            Object created = events.poll(60, SECONDS);
            ann.transaction().forOperations(ann.transactionOp().setData().forPath("/curator/cache"));
            Object changed = events.poll(60, SECONDS);
            ann.delete().forPath("/curator/cache");
            say("cache", created, changed, events.poll(60, SECONDS));
        }

        try (var node = new PersistentTtlNode(ann, "/curator/ttl", 60_000, new byte[0])) {
            node.start();
            say("TTL node", node.waitForInitialCreate(60, SECONDS));
        }

        CuratorFramework eve = connect();
        var leader = new LeaderLatch(eve, "/curator/latch");
        try (var next = new LeaderLatch(bob, "/curator/latch")) {
            leader.start();
            boolean leads = leader.await(60, SECONDS);
            next.start();
            boolean waits = !next.hasLeadership();
            eve.close();
            say("latch", leads, waits, next.await(60, SECONDS));
        }
        say("unhandled errors", errors.toArray());
    }
}
