// Fetches status.json every two seconds and shows it. Data from the node are never parsed as HTML.
"use strict";

const EVERY_MS = 2000;
const GIVE_UP_MS = 5000;
const SVG = "http://www.w3.org/2000/svg";
const byId = (id) => document.getElementById(id);
let heard = null; // when the node last answered
let latestErrors = new Map(); // by command, or null if this user may not see them
let problems = []; // the details of some warnings, for the same users

function make(tag, className, ...inside) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...inside);
  return made;
}

const fill = (id, ...inside) => byId(id).replaceChildren(...inside);

// Numbers and times, as people read them

function count(number) {
  if (number < 10 && number % 1) return number.toFixed(1);
  return Math.round(number).toLocaleString("en");
}

function bytes(number) {
  const units = ["B", "kB", "MB", "GB", "TB"];
  let unit = 0;
  while (number >= 1000 && unit < units.length - 1) {
    number /= 1000;
    unit += 1;
  }
  return `${number < 10 && unit ? number.toFixed(1) : Math.round(number)} ${units[unit]}`;
}

function lasting(seconds) {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  if (seconds < 129600) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

function millis(ms) {
  if (ms >= 1000) return `${(ms / 1000).toPrecision(2)} s`;
  return `${ms >= 10 ? Math.round(ms) : Number(ms.toPrecision(2))} ms`;
}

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
  const last = values.slice(-3);
  return last.reduce((sum, value) => sum + value, 0) / (last.length || 1);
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
  const said = [...status.warnings];
  if (said.length) said.push(...problems.map((text) => `Details: ${text}`));
  if (node.unready) said.unshift(`Not ready: ${node.unready}.`);
  if (node.age > 1) said.unshift(`A handler is keeping this node busy; the figures are ${lasting(node.age)} old.`);
  fill("warnings", ...said.map((text) => make("li", "", text)));
  byId("warnings").hidden = !said.length;
}

function showFigures({ rates, clients, machines }) {
  const more = (text) => make("p", "more", text);
  const total = (part) => count(machines.reduce((sum, machine) => sum + part(machine), 0));
  const timers = (kind) => total((machine) => machine.timers?.[kind] ?? 0);
  const others = machines.length
    ? [
        figure("Items", total((machine) => machine.items), more(`in ${machines.map((one) => one.name).join(", ")}`)),
        figure("Timers", timers("waiting"), more(`${timers("failing")} failing, ${timers("held")} held`)),
      ]
    : [
        figure("Traffic per second", bytes(latest(rates.bytes)), curve(rates.bytes)),
        figure("Clients", count(clients.now), more(`of ${count(clients.most)} at most`)),
      ];
  fill(
    "figures",
    figure("Commands per second", count(latest(rates.commands)), curve(rates.commands)),
    figure("Writes per second", count(latest(rates.writes)), curve(rates.writes)),
    ...others,
  );
}

function memberRow(member) {
  const isLate = member.role === "down";
  const cell = (text, className, of) => {
    const made = make("td", className, text);
    if (of) made.dataset.of = of;
    return made;
  };
  const name = cell(member.id, "");
  if (member.here) name.append(make("span", "soft", " (this node)"));
  let heardAgo = member.silent < 1500 && !isLate ? "now" : `${lasting(Math.max(member.silent / 1000, 1))} ago`;
  if (member.silent === -1) heardAgo = "never";
  const pill = { leader: "pill good", down: "pill bad" }[member.role] || "pill";
  return make(
    "tr", "", name,
    make("td", "", make("span", pill, member.role)),
    cell(member.address, ""),
    member.here || member.lag === -1
      ? cell("", "number")
      : cell(count(member.lag), member.lag > 10000 ? "number late" : "number", "behind by"),
    member.here ? cell("", "number") : cell(heardAgo, isLate ? "number late" : "number", "heard"),
  );
}

function showMembers({ members, voters, node, log, transfers }) {
  byId("transfers").hidden = !transfers;
  byId("transfers").textContent = `In progress: ${transfers}`;
  const needed = Math.floor(voters / 2) + 1;
  const each = voters > 1 ? `${needed} of ${voters} make a majority` : "a cluster of one";
  const behind = log.behind > 1000 ? `, this node is ${count(log.behind)} entries behind` : "";
  byId("quorum").textContent = `${each}, term ${node.term}${behind}`;
  byId("members").parentElement.classList.toggle("unled", node.role !== "leader");
  fill("members", ...members.map(memberRow));
}

function showGroups({ groups }) {
  byId("sharding").hidden = !groups.length;
  fill("groups", ...groups.map(({ group, here, up, leader, slots }) => make(
    "tr", "", make("td", "", here ? `${group} (this node)` : `${group}`),
    make("td", "", up ? leader : "unreachable"), make("td", "number", count(slots)),
  )));
}

function showMoves({ moves }) {
  byId("moving").hidden = !moves.length;
  fill("moves", ...moves.map(({ source, target, state, message, slots }) => make(
    "tr", "", make("td", "", `${source} to ${target}`),
    make("td", "", message ? `${state}: ${message}` : state), make("td", "number", count(slots)),
  )));
}

const stateView = new StateView();

function showMachines({ machines, migrations }) {
  byId("migrations").hidden = !migrations;
  byId("migrations").textContent = `In progress: ${migrations}`;
  byId("data").hidden = !machines.length;
  stateView.update(machines);
}

// Messages may quote data, so they need a permission and a request of their own.
async function fetchErrors({ commands, node, warnings }) {
  if (node.age > 1 || !(warnings.length || commands.some(({ errors }) => errors))) return;
  const answer = await fetch("errors.json?quiet", { signal: AbortSignal.timeout(EVERY_MS) });
  if (answer.ok) {
    const errors = await answer.json();
    latestErrors = new Map(Object.entries(errors.commands));
    problems = errors.problems;
  } else if (answer.status === 403) {
    latestErrors = null;
    problems = [];
  }
}

function showCommands({ commands }) {
  const used = commands.filter(({ calls, errors, times }) => calls || errors || times);
  const unused = commands.filter((command) => !used.includes(command));
  byId("program").hidden = !commands.length;
  byId("calls").hidden = !used.length;
  byId("unused").hidden = !unused.length;
  byId("unused-count").textContent = `${count(unused.length)} not called yet`;
  byId("unused-names").textContent = unused.map(({ name }) => name).join(", ");
  const selection = getSelection();
  const isBeingCopied = !selection.isCollapsed && byId("commands").contains(selection.anchorNode);
  if (!isBeingCopied) fill("commands", ...used.map(commandRow));
}

function commandRow({ name, rate, calls, errors, times }) {
  const cell = (label, text, className = "") => {
    const element = make("td", `number ${className}`, text);
    element.dataset.of = label;
    return element;
  };
  const [median, slow] = times ? times.map(millis) : ["–", "–"];
  const message = latestErrors ? latestErrors.get(name) : "(for users who may call SLOWLOG)";
  return make(
    "tr", "", make("td", "", name),
    cell("calls", count(calls)),
    cell("per s", count(rate)),
    cell("median", median),
    cell("99th", slow),
    cell("errors", count(errors), errors ? "late" : "soft"),
    make("td", "error", (errors && message) || ""),
  );
}

function showTimes({ times }) {
  const rows = [
    ["Write, until a majority has it", times.write],
    ["Linearizable read, until it may run", times.read],
    ["Sync of the log to this disk", times.sync],
  ];
  fill("times", ...rows.map(([name, both]) => make(
    "tr", "", make("td", "", name),
    ...(both || [null, null]).map((ms) => make("td", "number", ms === null ? "–" : millis(ms))),
  )));
}

function showStorage({ disk, memory, snapshot, keys, log, time, services }) {
  const free = disk.size ? disk.free / disk.size : 1;
  fill(
    "disk",
    make("p", "", make("span", "", "Disk"), make("span", "", `${bytes(disk.free)} free of ${bytes(disk.size)}`)),
    bar(1 - free, free < 0.1),
  );
  let last = snapshot.index ? `entry ${count(snapshot.index)}` : "none yet";
  if (snapshot.bytes) last += `, ${bytes(snapshot.bytes)}`;
  if (snapshot.written) last += `, ${lasting(time - snapshot.written)} ago`;
  const rows = {
    Keys: count(keys),
    "Log": `entry ${count(log.applied)}`,
    "Newest snapshot": snapshot.writing ? "being written" : last,
    Memory: `${bytes(memory.serving)} + ${bytes(memory.consensus)} for consensus`,
  };
  for (const [name, facts] of Object.entries(services)) {
    rows[name] = Object.entries(facts).map(([what, number]) => `${count(number)} ${what}`).join(", ");
  }
  fill("storage", ...Object.entries(rows).flatMap(([name, text]) => [make("dt", "", name), make("dd", "", text)]));
}

function showBusiest({ busiest }) {
  const most = busiest.length ? busiest[0][1] : 1;
  const rows = busiest.flatMap(([name, rate]) => [
    make("span", "", name.toUpperCase()), bar(rate / most, false), make("span", "number", count(rate)),
  ]);
  fill("busiest", ...(rows.length ? rows : [make("span", "soft", "None in the last minute.")]));
}

function showEvents({ events, time }) {
  fill("events", ...events.map(([when, text]) => {
    const ago = make("time", "", `${lasting(Math.max(time - when, 0))} ago`);
    ago.dateTime = new Date(when * 1000).toISOString();
    ago.title = new Date(when * 1000).toLocaleString();
    return make("li", "", ago, make("span", "", text));
  }));
}

function show(status) {
  showNode(status.node);
  showWarnings(status);
  showFigures(status);
  showMembers(status);
  showGroups(status);
  showMoves(status);
  showCommands(status);
  showMachines(status);
  showTimes(status);
  showStorage(status);
  showBusiest(status);
  showEvents(status);
  const { version, fsync, reads } = status.node;
  const link = make("a", "", "metrics for Prometheus");
  link.href = "metrics";
  fill("footer", `pyraft-fast ${version} · syncs ${fsync} · reads ${reads} · `, link);
}

// The loop

function sayLost(why) {
  const since = heard === null ? "" : ` since ${heard.toLocaleTimeString()}; the figures are from then`;
  byId("lost").textContent = `This node cannot be reached${since}. ${why}`.trim();
  byId("lost").hidden = false;
  document.body.classList.add("lost");
  fill("state", make("span", "pill bad", "unreachable"));
}

async function refresh() {
  try {
    const answer = await fetch("status.json", { signal: AbortSignal.timeout(GIVE_UP_MS) });
    if (!answer.ok) throw new Error((await answer.text()).trim());
    const status = await answer.json();
    await fetchErrors(status).catch(() => {}); // the earlier messages stay
    show(status);
    heard = new Date();
    byId("lost").hidden = true;
    document.body.classList.remove("lost", "waiting");
  } catch (error) {
    sayLost(error.name === "Error" ? `It says: ${error.message}.` : "");
  }
}

async function run() {
  if (!document.hidden) await refresh();
  setTimeout(run, EVERY_MS);
}

document.addEventListener("visibilitychange", () => document.hidden || refresh());
run();
