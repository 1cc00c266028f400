// The cluster as this node sees it: its health, members, groups and events.
"use strict";

const LAG_WARNING_ENTRIES = 10000;
const NOW_MS = 1500; // a member that was heard from this recently counts as heard "now"
const UNKNOWN = -1;

function showHealth({ health }) {
  byId("health").className = `health ${health.state}`;
  fill("health", make("strong", "", health.headline), " ", make("span", "", health.detail));
}

function lastHeard({ silent, role }) {
  if (silent === UNKNOWN) return "never";
  if (silent < NOW_MS && role !== "down") return "now";
  return `${lasting(Math.max(silent / 1000, 1))} ago`;
}

function memberRow(member) {
  const { id, here, role, page, lag } = member;
  const isDown = role === "down";
  const name = make("td", "", page && !isDown ? link(`Node ${id}`, page) : `Node ${id}`);
  if (here) name.append(make("span", "soft", " (this one)"));
  const pill = { leader: "pill good", down: "pill bad" }[role] || "pill";
  const behind = lag === UNKNOWN ? "–" : count(lag);
  const number = (isLate) => (isLate ? "number late" : "number");
  return make(
    "tr", "", name,
    make("td", "", make("span", pill, role)),
    make("td", "", member.address),
    labelledCell("release", member.release || "–"),
    labelledCell("behind by", behind, number(lag > LAG_WARNING_ENTRIES)),
    here ? make("td", "") : labelledCell("heard", lastHeard(member), number(isDown)),
  );
}

let drawnMembers = "";

function showMembers({ members, log, transfers }) {
  byId("transfers").hidden = !transfers;
  byId("transfers").textContent = `In progress: ${transfers}`;
  const behind = `this node has yet to apply ${count(log.behind)} entries`;
  byId("backlog").textContent = log.behind > 1000 ? behind : "";
  // Drawing the same rows again would take the keyboard's focus from a link.
  const rows = members.map(memberRow);
  const drawn = JSON.stringify(rows.map((row, at) => [row.textContent, members[at].page]));
  if (drawn !== drawnMembers) fill("members", ...rows);
  drawnMembers = drawn;
}

// A node that cannot check passwords yet tells only its probe how far it is.
async function showStarting() {
  const probe = await fetch("readyz", { signal: AbortSignal.timeout(GIVE_UP_MS) });
  const reason = probe.ok ? "" : (await probe.text()).trim();
  const detail = reason && `${reason[0].toUpperCase()}${reason.slice(1)}.`;
  showHealth({ health: { state: "starting", headline: "Catching up", detail } });
}

// `last` is the last status that the node has sent, or null.
function showLost(last, why) {
  const at = last && last.received.toLocaleTimeString();
  const since = last ? ` The figures below are from ${at}.` : "";
  const others = (last?.members ?? []).filter(({ page, role }) => page && role !== "down");
  const links = others.map(({ id, page }) => link(`Node ${id}`, page));
  const text = `This node cannot be reached.${since} ${why}`.trim();
  if (byId("lost").firstChild?.textContent !== text) {
    fill("lost", make("p", "", text));
    const offer = make("nav", "", make("span", "", "Try another member:"), ...links);
    if (links.length) byId("lost").append(offer);
  }
  byId("lost").hidden = false;
  document.title = `${last?.node?.id ?? "Node"} (unreachable) · pyraft-fast`;
  document.body.classList.add("lost");
  fill("state", make("span", "pill bad", "unreachable"));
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

function showEvents({ events, time }) {
  const row = ([when, text]) => make("li", "", timeAgo(when, time), make("span", "", text));
  fill("events", ...events.map(row));
}
