// The program's commands with their errors, and the busiest and the slowest of all commands.
"use strict";

let latestErrors = new Map(); // by command, or null if this user may not see them
let problems = []; // the details of some warnings, for the same users

const hasMessage = ({ errors, raised }) => errors || raised;

// Messages may quote data, so they need a permission and a request of their own.
async function fetchErrors({ commands, node, warnings }) {
  if (node.age > 1 || !(warnings.length || commands.some(hasMessage))) return;
  try {
    const errors = await fetchPrivate("errors.json", {}, EVERY_MS);
    latestErrors = new Map(Object.entries(errors.commands));
    problems = errors.problems;
  } catch (error) {
    if (!error.needsLogin) return; // the earlier messages stay
    latestErrors = null;
    problems = [];
  }
}

function showCommands({ commands }) {
  const used = commands.filter((command) => command.calls || command.times || hasMessage(command));
  const unused = commands.filter((command) => !used.includes(command));
  byId("program").hidden = !commands.length;
  byId("calls").hidden = !used.length;
  byId("unused").hidden = !unused.length;
  byId("unused-count").textContent = `${count(unused.length)} not called yet`;
  byId("unused-names").textContent = unused.map(({ name }) => name).join(", ");
  fillUnlessSelected("commands", ...used.map(commandRow));
}

// An exception of the program's own classes is an answer, and only other errors are red.
function commandRow({ name, rate, calls, errors, raised, times }) {
  const cell = (label, text, className = "") => labelledCell(label, text, `number ${className}`);
  const [median, slow] = times ? times.map(millis) : ["–", "–"];
  const hidden = "(for users who may call SLOWLOG and read all keys)";
  const message = latestErrors ? latestErrors.get(name) : hidden;
  return make(
    "tr", "", make("td", "", name),
    cell("calls", count(calls)),
    cell("per s", count(rate)),
    cell("median", median),
    cell("99th", slow),
    cell("raised", count(raised), "soft"),
    cell("errors", count(errors), errors ? "late" : "soft"),
    make("td", errors ? "error" : "error soft", ((errors || raised) && message) || ""),
  );
}

function showBusiest({ busiest }) {
  const most = busiest.length ? busiest[0][1] : 1;
  const rows = busiest.flatMap(([name, rate]) => [
    make("span", "", name.toUpperCase()), bar(rate / most, false),
    make("span", "number", count(rate)),
  ]);
  fill("busiest", ...(rows.length ? rows : [make("span", "soft", "None in the last minute.")]));
}

class SlowView {
  constructor() {
    this.isLoading = false;
    this.now = 0; // by the node's clock
    this.drawnLeader = "";
  }

  update({ time, machines, members = [] }) {
    this.now = time;
    this.showLeader(machines, members.find(({ role }) => role === "leader"));
    if (!this.isLoading) this.load();
  }

  // Only the leader runs the writes of machines, whichever node they were sent to.
  showLeader(machines, { id, here, page, address } = {}) {
    byId("slow-leader").hidden = !machines.length || Boolean(here);
    const drawn = JSON.stringify([id, page, address]);
    if (drawn === this.drawnLeader) return; // drawing again would take the focus from the link
    this.drawnLeader = drawn;
    let where = ["its page"];
    if (page) where = [link(`node ${id}`, page)];
    else if (id) where = [`SLOWLOG GET on ${address}`];
    fill("slow-leader", "Writes of machines run on the leader, so see ", ...where, " for them.");
  }

  async load() {
    this.isLoading = true;
    try {
      const slow = await fetchPrivate("slow.json");
      const { commands, least_ms: leastMs, minutes } = slow;
      byId("slow-period").textContent = `here, in the last ${minutes} min`;
      const none = leastMs < 0 ? "The slow log is off." : `None took ${millis(leastMs)} or longer.`;
      this.show(commands, commands.length ? "" : none, false);
    } catch (error) {
      this.show([], reasonOf(error), error.needsLogin);
    } finally {
      this.isLoading = false;
    }
  }

  show(commands, message, needsLogin) {
    fillUnlessSelected("slow", ...commands.map(({ name, key, ms, when }) => make(
      "tr", "", make("td", "", name.toUpperCase(), make("span", "soft", key && ` ${key}`)),
      make("td", "number", millis(ms)), make("td", "number", timeAgo(when, this.now)),
    )));
    byId("slow-message").textContent = message;
    byId("slow-login").hidden = !needsLogin;
  }
}
