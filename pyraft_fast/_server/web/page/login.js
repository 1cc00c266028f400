// Who is logged in. The browser asks for the password, and then sends it for all panels.
"use strict";

class Login {
  constructor(onChange) {
    this.onChange = onChange;
    this.visitor = ""; // the user's name
    this.hasPrompted = false;
    for (const element of document.querySelectorAll(".log-in")) {
      element.addEventListener("click", async () => {
        // A node with TLS shows its own host the figures over http, but no data.
        if ((await this.prompt())?.status === 403) location.protocol = "https:";
      });
    }
  }

  async prompt() {
    this.hasPrompted = true;
    const url = `login?${new URLSearchParams({ former: this.visitor })}`;
    const answer = await fetch(url).catch(() => {}); // the next status shows what has come of it
    this.onChange();
    return answer;
  }

  update({ visitor, node }) {
    this.visitor = visitor;
    byId("visitor").hidden = !visitor;
    byId("visitor-name").textContent = visitor;
    for (const element of document.querySelectorAll(".log-in")) {
      element.textContent = visitor ? "Change user" : "Log in";
    }
    this.explain(node ? "" : "The figures of this node are for users who may call INFO.");
  }

  // The node shows nothing without a login.
  demand(reason) {
    this.update({ visitor: "" });
    this.explain(reason);
    if (!this.hasPrompted) this.prompt();
  }

  explain(reason) {
    byId("refused").hidden = !reason;
    byId("refused-reason").textContent = reason;
  }
}
