// Fetches status.json every two seconds and shows it.
"use strict";

const SVG = "http://www.w3.org/2000/svg";
let last = null; // the last status, and when it was `received`

// Parts of the page

function curve(values) {
  const svg = document.createElementNS(SVG, "svg");
  if (values.length < 2) return svg;
  const most = Math.max(...values, 1);
  const points = values.map((value, at) => `${at},${(40 - (value / most) * 36).toFixed(1)}`);
  svg.setAttribute("viewBox", `0 0 ${values.length - 1} 42`);
  svg.setAttribute("preserveAspectRatio", "none");
  svg.setAttribute("aria-hidden", "true");
  for (const [shape, around] of [
    ["polygon", [`0,42`, ...points, `${values.length - 1},42`]],
    ["polyline", points],
  ]) {
    const drawn = document.createElementNS(SVG, shape);
    drawn.setAttribute("points", around.join(" "));
    svg.append(drawn);
  }
  return svg;
}

function figure(name, shown, below) {
  return make("div", "figure", make("p", "", name), make("strong", "", shown), below);
}

const latest = (values) => {
  const newest = values.slice(-3);
  return newest.reduce((sum, value) => sum + value, 0) / (newest.length || 1);
};

function bar(share, isFull) {
  const inner = make("i");
  inner.style.width = `${Math.max(share * 100, share ? 1 : 0)}%`;
  return make("div", isFull ? "bar full" : "bar", inner);
}

function showNode(node) {
  document.title = `${node.id} (${node.unready ? "not ready" : node.role}) · pyraft-fast`;
  byId("name").textContent = `Node ${node.id}`;
  byId("about").textContent = `${node.address} · up for ${lasting(node.uptime)}`;
  const pills = [make("span", node.role === "leader" ? "pill good" : "pill", node.role)];
  pills.push(node.unready ? make("span", "pill bad", "not ready") : make("span", "pill good", "ready"));
  fill("state", ...pills);
}

function showWarnings(status) {
  const { node } = status;
  const said = status.warnings.filter((text) => text !== status.health.detail);
  if (said.length) said.push(...problems.map((text) => `Details: ${text}`));
  if (node.unready && status.health.state !== "starting") said.unshift(`Not ready: ${node.unready}.`);
  if (node.age > 1) said.unshift(`A handler is keeping this node busy; the figures are ${lasting(node.age)} old.`);
  fill("warnings", ...said.map((text) => make("li", "", text)));
  byId("warnings").hidden = !said.length;
}

function showFigures({ rates, clients, machines }) {
  const more = (text) => make("p", "more", text);
  const total = (part) => count(machines.reduce((sum, machine) => sum + part(machine), 0));
  const timers = (kind) => total((machine) => machine.timers?.[kind] ?? 0);
  const names = machines.map(({ name }) => name).join(", ");
  const troubles = `${timers("failing")} failing, ${timers("held")} held`;
  const others = [
    machines.length
      ? figure("Items", total((machine) => machine.items), more(`in ${names}`))
      : figure("Traffic per second", bytes(latest(rates.bytes)), curve(rates.bytes)),
    machines.some((machine) => machine.timers)
      ? figure("Timers", timers("waiting"), more(troubles))
      : figure("Clients", count(clients.now), more(`of ${count(clients.most)} at most`)),
  ];
  fill(
    "figures",
    figure("Commands per second", count(latest(rates.commands)), curve(rates.commands)),
    figure("Writes per second", count(latest(rates.writes)), curve(rates.writes)),
    ...others,
  );
}

const stateView = new StateView();
const keyView = new KeyView();
const slowView = new SlowView();
const login = new Login(refresh);

function showMachines({ machines, migrations }) {
  byId("migrations").hidden = !migrations;
  byId("migrations").textContent = `In progress: ${migrations}`;
  byId("data").hidden = !machines.length;
  stateView.update(machines);
}

function noneHere() {
  const cell = make("td", "number soft", "none measured here");
  cell.colSpan = 2;
  return cell;
}

function showTimes({ times }) {
  const rows = [
    ["Write, until a majority has it", times.write],
    ["Linearizable read, until it may run", times.read],
    ["Sync of the log to this disk", times.sync],
  ];
  fill("times", ...rows.map(([name, both]) => make(
    "tr", "", make("td", "", name),
    ...(both ? both.map((ms) => make("td", "number", millis(ms))) : [noneHere()]),
  )));
}

function showStorage({ disk, memory, snapshot, keys, log, rates, time, services }) {
  const free = disk.size ? disk.free / disk.size : 1;
  fill(
    "disk",
    make("p", "", make("span", "", "Disk"), make("span", "", `${bytes(disk.free)} free of ${bytes(disk.size)}`)),
    bar(1 - free, free < 0.1),
  );
  let newest = snapshot.index ? `entry ${count(snapshot.index)}` : "none yet";
  if (snapshot.bytes) newest += `, ${bytes(snapshot.bytes)}`;
  if (snapshot.written) newest += `, ${lasting(time - snapshot.written)} ago`;
  const rows = {
    Keys: count(keys),
    Log: `entry ${count(log.applied)}`,
    "Logged per second": `${count(latest(rates.applied))} commands, from all nodes`,
    "Newest snapshot": snapshot.writing ? "being written" : newest,
    Memory: `${bytes(memory.serving)} + ${bytes(memory.consensus)} for consensus`,
  };
  for (const [name, facts] of Object.entries(services)) {
    rows[name] = Object.entries(facts).map(([what, number]) => `${count(number)} ${what}`).join(", ");
  }
  fill("storage", ...Object.entries(rows).flatMap(([name, text]) => [make("dt", "", name), make("dd", "", text)]));
}

function showNodeAndCluster(status) {
  showNode(status.node);
  showHealth(status);
  showWarnings(status);
  showFigures(status);
  showMembers(status);
  showGroups(status);
  showMoves(status);
  showCommands(status);
  showTimes(status);
  showStorage(status);
  showBusiest(status);
  showEvents(status);
  const { version, fsync, reads, term } = status.node;
  fill(
    "footer",
    `pyraft-fast ${version} · syncs ${fsync} · reads ${reads} · `,
    `Raft term ${term} (restarts skip numbers, so it does not count elections) · `,
    link("metrics for Prometheus", "metrics"),
  );
}

function show(status) {
  login.update(status);
  if (status.node) showNodeAndCluster(status);
  showMachines(status);
  keyView.update(status);
  slowView.update(status);
}

// `mode` is "" for the whole page, "outline" for stored data alone, or "waiting" for neither.
function showReached(mode) {
  byId("lost").hidden = true;
  document.body.className = mode;
}

// Shows why the node has sent no status. Throws the error again if the node cannot be reached.
async function showRefusal(error) {
  if (error.needsLogin) {
    showReached("waiting outline");
    login.demand(reasonOf(error));
  } else if (error.isStarting) {
    await showStarting();
    showReached("waiting");
    fill("state", make("span", "pill bad", "not ready"));
  } else {
    throw error;
  }
  document.title = "pyraft-fast";
}

// The loop

async function refresh() {
  try {
    const status = await fetchPrivate("status.json").catch(showRefusal);
    if (!status) return;
    if (status.node) await fetchErrors(status);
    show(status);
    last = { ...status, received: new Date() };
    showReached(status.node ? "" : "outline");
  } catch (error) {
    showLost(last, error.name === "Error" ? `It says: ${error.message}.` : "");
  }
}

async function run() {
  if (!document.hidden) await refresh();
  setTimeout(run, EVERY_MS);
}

document.addEventListener("visibilitychange", () => document.hidden || refresh());
run();
