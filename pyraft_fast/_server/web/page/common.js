// The helpers that all parts of the page share. Data from the node are never parsed as HTML.
"use strict";

const EVERY_MS = 2000;
const GIVE_UP_MS = 5000;
const byId = (id) => document.getElementById(id);

function make(tag, className, ...inside) {
  const made = document.createElement(tag);
  if (className) made.className = className;
  made.append(...inside);
  return made;
}

const fill = (id, ...inside) => byId(id).replaceChildren(...inside);

// Drawing again would take away the text that the reader is about to copy.
function fillUnlessSelected(id, ...inside) {
  const selection = getSelection();
  if (selection.isCollapsed || !byId(id).contains(selection.anchorNode)) fill(id, ...inside);
}

// A narrow page has no room for the heads of columns, and shows `label` in the cell instead.
function labelledCell(label, text, className = "") {
  const cell = make("td", className, text);
  cell.dataset.of = label;
  return cell;
}

function link(text, url) {
  const element = make("a", "", text);
  element.href = url;
  return element;
}

function button(text, onClick, className = "") {
  const element = make("button", className, text);
  element.type = "button";
  element.addEventListener("click", onClick);
  return element;
}

// Fetches data that may need a login, and throws the node's reason if it refuses. With `quiet`, the
// browser does not prompt for a password.
async function fetchPrivate(path, query = {}, patienceMs = GIVE_UP_MS) {
  const url = `${path}?${new URLSearchParams({ ...query, quiet: "" })}`;
  const answer = await fetch(url, { signal: AbortSignal.timeout(patienceMs) });
  if (answer.ok) return answer.json();
  const error = new Error((await answer.text()).trim());
  error.needsLogin = answer.status === 403;
  error.isStarting = answer.status === 503;
  throw error;
}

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

const reasonOf = (error) => (
  error.name === "Error" ? `${error.message}.` : "The node does not answer."
);

function timeAgo(when, now) {
  const ago = make("time", "", `${lasting(Math.max(now - when, 0))} ago`);
  ago.dateTime = new Date(when * 1000).toISOString();
  ago.title = new Date(when * 1000).toLocaleString();
  return ago;
}
