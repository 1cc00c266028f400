// The Redis keys, a page at a time. It uses the helpers of common.js.
"use strict";

const PAGE_KEYS = 10;
const CURSORS = 2 ** 32; // a cursor is a hash, so it also tells how far a search has come
const REFRESHED_KEYS_MAX = 20000; // a search that looks at more is not repeated by itself
const UNITS = { hash: "field", list: "item", set: "member", zset: "member" };

function sizeText({ type, size }) {
  if (size === null) return "–";
  if (type === "string") return bytes(size);
  if (type === "stream") return `${count(size)} ${size === 1 ? "entry" : "entries"}`;
  return `${count(size)} ${UNITS[type] ?? "item"}${size === 1 ? "" : "s"}`;
}

// The key's deadline may have moved since it was read, so the page cannot say that it has expired.
function expiryText({ expires_ms: leftMs, readAt }) {
  if (leftMs === null) return "never";
  const seconds = (readAt + leftMs - Date.now()) / 1000;
  return seconds > -1 ? `in ${lasting(Math.max(seconds, 0))}` : `due ${lasting(-seconds)} ago`;
}

function keyRow(row) {
  const expiry = expiryText(row);
  return make(
    "tr", "", make("td", "", row.key),
    make("td", "soft", row.type),
    make("td", "number", sizeText(row)),
    labelledCell("expires", expiry, row.expires_ms === null ? "number soft" : "number"),
    make("td", row.value === "(redacted)" ? "value soft" : "value", row.value),
  );
}

// The search is kept after the "#" of the address, which the browser sends to no server or proxy.
function searchInAddress() {
  const kept = new URLSearchParams(location.hash.slice(1));
  return { database: kept.get("database") ?? "0", match: kept.get("match") ?? "", cursors: [0] };
}

class KeyView {
  constructor() {
    // `cursors` has the start of each page up to the current one. A query is never changed, so a
    // search can tell that the reader has moved on.
    this.query = searchInAddress();
    byId("pattern").value = this.query.match;
    this.next = null; // the cursor of the following page
    this.pending = null; // the query that is on its way
    this.shown = null; // the query whose rows are on the page
    this.rows = [];
    this.readAt = 0; // when the search for those rows began
    this.isCostly = false;
    this.visitor = "";
    this.databases = {};
    this.drawnTabs = "";
    const onClick = (id, action) => byId(id).addEventListener("click", action);
    onClick("keys-next", () => this.open({ cursors: [...this.query.cursors, this.next] }));
    onClick("keys-previous", () => this.open({ cursors: this.query.cursors.slice(0, -1) }));
    onClick("keys-refresh", () => this.open({}));
    byId("search").addEventListener("submit", (event) => {
      event.preventDefault();
      this.search({ match: byId("pattern").value });
    });
    addEventListener("hashchange", () => {
      this.open(searchInAddress());
      byId("pattern").value = this.query.match;
    });
  }

  search(changes) {
    this.open({ ...changes, cursors: [0] });
    const { database, match } = this.query;
    history.replaceState(null, "", `#${new URLSearchParams({ database, match })}`);
  }

  update({ databases, keys, machines, visitor }) {
    byId("keyspace").hidden = keys === 0 && machines.length > 0;
    if (byId("keyspace").hidden) return;
    this.databases = databases;
    this.showDatabases();
    const isNewUser = visitor !== this.visitor;
    this.visitor = visitor;
    if (isNewUser) this.open({ cursors: [0] });
    else if (this.pending === this.query) return;
    else if (this.isCostly) this.showRows();
    else this.load();
  }

  open(changes) {
    this.query = { ...this.query, ...changes };
    this.showDatabases();
    for (const id of ["keys-previous", "keys-next"]) byId(id).disabled = true;
    this.load();
  }

  async load() {
    const query = this.query;
    const { database, match } = query;
    const rows = [];
    let cursor = query.cursors.at(-1);
    let scanned = 0;
    const began = Date.now();
    this.pending = query;
    try {
      // The node answers after half a second at most, with whatever it has found by then.
      while (cursor !== null && rows.length < PAGE_KEYS) {
        const wanted = { database, match, cursor, count: PAGE_KEYS - rows.length };
        const found = await fetchPrivate("keys.json", wanted);
        if (query !== this.query) return;
        rows.push(...found.rows.map((row) => ({ ...row, readAt: Date.now() })));
        this.readAt = began;
        scanned += found.scanned;
        cursor = found.next;
        if (cursor !== null && rows.length < PAGE_KEYS) {
          this.show(rows, `Searching: ${Math.floor((100 * cursor) / CURSORS)} %`, false);
        }
      }
      this.next = cursor;
      this.isCostly = scanned > REFRESHED_KEYS_MAX;
      this.show(rows, rows.length ? "" : this.nothing(), false);
      byId("keys-previous").disabled = query.cursors.length === 1;
      byId("keys-next").disabled = cursor === null;
    } catch (error) {
      if (query !== this.query) return;
      this.isCostly = scanned > REFRESHED_KEYS_MAX;
      this.show([], reasonOf(error), error.needsLogin);
    } finally {
      if (this.pending === query) this.pending = null;
    }
  }

  nothing() {
    if (this.query.cursors.length > 1) return "There are no more keys.";
    const keys = this.databases[this.query.database];
    if (keys === 0 || keys === undefined) return "There are no keys.";
    return "No key that you may read matches.";
  }

  showDatabases() {
    const chosen = this.query.database;
    const counts = { [chosen]: 0, ...this.databases };
    const drawn = JSON.stringify([counts, chosen]);
    if (drawn === this.drawnTabs) return;
    this.drawnTabs = drawn;
    fill("databases", ...Object.entries(counts).map(([database, keys]) => {
      const tab = button(`database ${database}`, () => this.search({ database }));
      if (keys !== null) tab.append(make("small", "", ` ${count(keys)} key${keys === 1 ? "" : "s"}`));
      tab.setAttribute("aria-pressed", database === chosen);
      return tab;
    }));
  }

  show(rows, message, needsLogin) {
    this.rows = rows.toSorted((a, b) => a.key.localeCompare(b.key, "en", { numeric: true }));
    this.showRows();
    byId("keys").parentElement.hidden = !rows.length;
    byId("keys-page").textContent = `Page ${this.query.cursors.length}`;
    byId("keys-message").textContent = message;
    byId("keys-message").hidden = !message;
    byId("keys-login").hidden = !needsLogin;
  }

  showRows() {
    const isRefresh = this.shown === this.query;
    (isRefresh ? fillUnlessSelected : fill)("keys", ...this.rows.map(keyRow));
    this.shown = this.query;
    byId("keys-read").hidden = !this.isCostly;
    byId("keys-age").textContent = `Read ${lasting((Date.now() - this.readAt) / 1000)} ago`;
  }
}
