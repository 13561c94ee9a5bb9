"use strict";
// Renews the page in place: only what has changed is touched, so that scroll, focus and selection stay.
(() => {
  const EVERY = 5000, LIMIT = 8000;
  const page = document.getElementById("page"), stale = document.getElementById("stale");
  let timer = 0, busy = false;

  const alike = (one, other) => one.nodeType === other.nodeType && one.nodeName === other.nodeName;
  const renew = (old, fresh) => {
    if (old.nodeType !== Node.ELEMENT_NODE) {
      if (old.data !== fresh.data) old.data = fresh.data;
      return;
    }
    for (const { name } of [...old.attributes]) if (!fresh.hasAttribute(name)) old.removeAttribute(name);
    for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value);
    const have = [...old.childNodes], want = [...fresh.childNodes];
    want.forEach((child, place) => {
      const held = have[place];
      if (held && alike(held, child)) renew(held, child);
      else if (held) held.replaceWith(document.importNode(child, true));
      else old.append(document.importNode(child, true));
    });
    have.slice(want.length).forEach((child) => child.remove());
  };

  const look = async () => {
    clearTimeout(timer);
    // A hidden tab still shows its title.
    if (busy) return;
    busy = true;
    try {
      const answer = await fetch(location.pathname, { cache: "no-store", signal: AbortSignal.timeout(LIMIT) });
      if (!answer.ok) throw new Error(answer.statusText);
      const fresh = new DOMParser().parseFromString(await answer.text(), "text/html");
      const part = fresh.getElementById("page");
      if (!part) throw new Error("no page");
      renew(page, part);
      document.title = fresh.title;
      renew(document.querySelector("link[rel=icon]"), fresh.querySelector("link[rel=icon]"));
      stale.hidden = true;
    } catch {
      stale.hidden = false;
      document.title = document.title.replace(/^[^·]*/, "No answer ");
      document.querySelector("link[rel=icon]").href = "data:,";
    } finally {
      busy = false;
      timer = setTimeout(look, EVERY);
    }
  };

  document.addEventListener("visibilitychange", look);
  timer = setTimeout(look, EVERY);
})();
