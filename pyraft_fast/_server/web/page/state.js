// The state of the machines, one dict at a time. It uses the helpers of common.js.
"use strict";

const SHORT_LENGTH_MAX = 12; // a longer value may be wrapped or cut
const ANSWER_MS_MAX = 500; // after that, the next update takes the old listing away
const NAME_BYTES_MAX = 7000; // a longer name does not fit into a request
const DATE = /^\d{4}-\d\d-\d\d([T ][\d:.]+(Z|[+-][\d:]+)?)?$/;

function valueClass(text) {
  if (DATE.test(text)) return "date";
  return text.length > SHORT_LENGTH_MAX ? "long" : "";
}

function valueCell(text) {
  const isAbsent = ["null", "(redacted)", "(not set)"].includes(text);
  const value = make("div", valueClass(text), text);
  return make("td", isAbsent ? "soft" : "", value);
}

class StateView {
  constructor() {
    this.query = null; // the machine, and perhaps its part, the offset and a key
    this.page = null; // the latest answer
    this.pending = null; // the query that is on its way
    this.askedAt = 0; // when that query was sent
    this.isRefused = false;
    this.drawn = new Map(); // the data in each element
    const turns = {
      first: () => 0,
      previous: ({ from, step }) => from - step,
      next: ({ from, step }) => from + step,
      last: ({ counts, part }) => counts[part],
    };
    for (const [id, offsetOf] of Object.entries(turns)) {
      byId(id).addEventListener("click", () => this.open({ ...this.query, from: offsetOf(this.page) }));
    }
    byId("lookup").addEventListener("submit", (event) => {
      event.preventDefault();
      this.lookUp(byId("key").value || null);
    });
    byId("back").addEventListener("click", () => this.lookUp(null));
  }

  // Drawing the same data again would lose the reader's selection and focus.
  draw(id, data, children) {
    const text = JSON.stringify(data);
    if (this.drawn.get(id) !== text) fill(id, ...children());
    this.drawn.set(id, text);
  }

  update(machines) {
    this.machines = machines;
    if (!machines.length) return;
    if (!machines.some(({ name }) => name === this.query?.machine)) this.query = { machine: machines[0].name };
    this.showMachines();
    if (this.pending !== this.query) this.load();
    else if (Date.now() - this.askedAt > ANSWER_MS_MAX) this.showFailure("The node has not answered yet.");
  }

  open(query, label = "") {
    if (query.machine !== this.query.machine) this.draw("parts", null, () => []);
    this.query = { ...query };
    byId("key").value = label;
    this.showMachines();
    this.load();
  }

  lookUp(key, label = key ?? "") {
    const query = { ...this.query, key };
    if (key === null) delete query.key;
    this.open(query, label);
  }

  async load() {
    const query = this.query;
    this.pending = query;
    this.askedAt = Date.now();
    try {
      const page = await fetchPrivate("state.json", query);
      if (query !== this.query) return;
      this.isRefused = false;
      this.page = page;
      query.part = page.part;
      this.showPage(page);
    } catch (error) {
      if (query !== this.query) return;
      this.isRefused = Boolean(error.needsLogin);
      this.showFailure(reasonOf(error));
    } finally {
      if (this.pending === query) this.pending = null;
    }
  }

  tab(name, remark, isChosen, query) {
    const tab = button(name, () => this.open(query));
    tab.append(make("small", "", ` ${remark}`));
    tab.dataset.name = name;
    tab.setAttribute("aria-pressed", isChosen);
    return tab;
  }

  showMachines() {
    const chosen = this.query.machine;
    this.draw("machines", [this.machines, chosen], () => this.machines.map(({ name, version, items }) => {
      const remark = `version ${version}, ${count(items)} item${items === 1 ? "" : "s"}`;
      return this.tab(name, remark, name === chosen, { machine: name });
    }));
  }

  // The counts of an earlier answer could contradict the one beside the machine's name.
  showFailure(message) {
    this.draw("parts", null, () => []);
    this.showControls(message, false);
  }

  showControls(message, hasPages) {
    byId("message").textContent = message;
    byId("message").hidden = !message;
    byId("rows").hidden = Boolean(message);
    byId("pager").hidden = !hasPages;
    byId("back").hidden = !("key" in this.query);
    byId("login").hidden = !this.isRefused;
    byId("tools").hidden = this.isRefused;
  }

  showPage({ counts, part, from, step, type, columns, rows, names }) {
    const { machine } = this.query;
    const isItem = "key" in this.query;
    const total = counts[part];
    this.draw("parts", [counts, part], () => Object.entries(counts).map(
      ([name, size]) => this.tab(name, count(size), name === part, { machine, part: name }),
    ));
    byId("type").textContent = type;
    byId("range").textContent = `${count(from + 1)}–${count(Math.min(from + step, total))} of ${count(total)}`;
    for (const id of ["first", "previous"]) byId(id).disabled = from === 0;
    for (const id of ["next", "last"]) byId(id).disabled = from + step >= total;
    const nothing = isItem ? "No item has this key." : "There are no items.";
    this.showControls(rows.length ? "" : nothing, !isItem && total > step);
    this.draw("rows", [isItem, columns, rows, names], () => (
      isItem ? rows.map((row) => this.item(columns, row)) : [this.list(columns, rows, names)]
    ));
  }

  list(columns, rows, names) {
    const head = make("tr", "", ...columns.map((name) => make("th", "", name)));
    const lines = rows.map(([key, ...texts], at) => {
      const name = names[at];
      const canOpen = name !== null && encodeURIComponent(name).length < NAME_BYTES_MAX;
      const label = canOpen ? button(key, () => this.lookUp(name, key), "link") : make("div", "", key);
      return make("tr", "", make("td", "", label), ...texts.map(valueCell));
    });
    return make("table", "list", make("thead", "", head), make("tbody", "", ...lines));
  }

  item(columns, row) {
    const lines = columns.map((name, at) => make("tr", "", make("th", "", name), valueCell(row[at])));
    return make("table", "item", ...lines);
  }
}
