// Updates the regions of an open page live, and marks verdicts as unknown when the collector stops
// confirming them. Without JavaScript, the browser reloads the page periodically instead.
"use strict";
(() => {
  const root = document.documentElement;
  const find = (id) => document.getElementById(id);

  // Apply the theme before the first paint.
  const theme = "quorate-theme";
  try {
    const chosen = localStorage.getItem(theme);
    if (chosen) root.dataset.theme = chosen;
  } catch { /* Storage is unavailable: use the system theme. */ }

  const silentMs = Number(root.dataset.silent);
  // The offset of the collector's clock from the browser's.
  let ahead = Number(root.dataset.now) - Date.now();
  const now = () => Date.now() + ahead;

  const two = (number) => String(number).padStart(2, "0");
  const minute = (at) => `${two(at.getHours())}:${two(at.getMinutes())}`;
  const clock = (at) => `${minute(at)}:${two(at.getSeconds())}`;
  const age = (ms) => {
    const s = Math.max(0, Math.floor(ms / 1000));
    if (s < 120) return `${s} s`;
    if (s < 7200) return `${Math.floor(s / 60)} min`;
    return s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} d`;
  };
  const day = (at) => (at.toDateString() === new Date(now()).toDateString()
    ? "" : `${at.toLocaleDateString("en-GB", { day: "numeric", month: "short" })} `);
  const words = {
    age: (at) => age(now() - at),
    clock,
    exact: (at) => `${clock(at)}.${String(at.getMilliseconds()).padStart(3, "0")}`,
    hour: minute,
    moment: (at) => day(at) + minute(at),
    second: (at) => day(at) + clock(at),
  };
  // Displays the collector's timestamps in the browser's time.
  const renderTimes = (which) => {
    for (const time of document.querySelectorAll(which)) {
      const text = words[time.dataset.as]?.(new Date(time.dateTime));
      if (text && time.textContent !== text) time.textContent = text;
    }
  };

  let title;
  const mark = (sign) => {
    document.title = sign ? `${sign} ${title}` : title;
    const icon = document.querySelector("link[rel=icon]");
    const address = icon.dataset.states.split(" ")[["✖", "▲", "?"].indexOf(sign?.[0]) + 1];
    if (icon.getAttribute("href") !== address) icon.href = address;
  };
  const dress = () => {
    renderTimes("time[data-as]");
    mark(document.querySelector("[data-mark]")?.dataset.mark);
  };

  const put = (region) => {
    const old = region && find(region.id);
    if (!old) return;
    window.Idiomorph.morph(old, region, {
      ignoreActiveValue: true,
      callbacks: {
        // Preserve expanded sections and typed input.
        beforeAttributeUpdated: (name, node) => !(name === "open" && node.localName === "details"),
        beforeNodeMorphed: (node) => !(node.localName === "form" && "touched" in node.dataset),
      },
    });
  };
  const parse = (html) => new DOMParser().parseFromString(html, "text/html");

  let stream;
  // The time of the collector's last message.
  let heard = { at: Date.now(), tick: performance.now() };
  const silence = () => Math.max(Date.now() - heard.at, performance.now() - heard.tick);
  const hear = () => {
    heard = { at: Date.now(), tick: performance.now() };
    delete root.dataset.stale;
    find("stale").hidden = true;
    const live = find("live");
    live.textContent = "live";
    live.classList.add("is-live");
    dress();
  };
  const doubt = () => {
    if ("stale" in root.dataset) return;
    root.dataset.stale = "";
    // Regions that the stream does not resend would stay UNKNOWN.
    if (stream) stream.isTrue = false;
    const since = `ot live since ${clock(new Date(heard.at))}`;
    const live = find("live");
    live.textContent = `n${since}`;
    live.classList.remove("is-live");
    find("stale").textContent = `N${since}. Every verdict is UNKNOWN until the collector answers again.`;
    find("stale").hidden = false;
    for (const verdict of document.querySelectorAll("[data-verdict]")) {
      verdict.classList.remove("good", "assumed", "plain", "warn", "bad");
      verdict.classList.add("unknown");
      verdict.removeAttribute("title");
      for (const part of verdict.children) {
        if (part.localName === "svg") part.firstElementChild.setAttribute("href", "#unknown");
        else part.textContent = part.localName === "b" ? verdict.dataset.verdict || "UNKNOWN" : "";
      }
    }
    for (const shape of document.querySelectorAll(".item:is(.good, .assumed) > svg")) {
      shape.setAttribute("aria-label", "unknown");
      shape.firstElementChild.setAttribute("href", "#unknown");
    }
    mark("?");
  };

  // A browser opens six connections to a host, and a seventh request would hang. So only four windows
  // get a stream, and `watch` polls in the others.
  let freeSlot = null;
  const takeSlot = (slot) => navigator.locks.request(`live-${slot}`, { ifAvailable: true }, (lock) => {
    if (freeSlot) return;
    if (lock) return new Promise((free) => { freeSlot = free; listen(); });
    if (slot < 4) takeSlot(slot + 1);
  });

  // A new stream starts by sending every region.
  const listen = () => {
    stream?.close();
    if (document.hidden) {
      freeSlot?.();
      freeSlot = null;
      return;
    }
    if (navigator.locks && !freeSlot) return void takeSlot(1);
    stream = new EventSource(root.dataset.live);
    stream.isTrue = true;
    stream.addEventListener("region", (event) => {
      const region = parse(event.data).body.firstElementChild;
      if (region && !find(region.id)) {
        // The URL now serves a different page, such as an error, so the old content is invalid.
        event.target.close();
        doubt();
        return location.reload();
      }
      put(region);
      dress();
    });
    stream.addEventListener("alive", (event) => {
      // A delayed stream delivers stale data.
      const at = Number(event.data) - performance.now();
      event.target.newest = Math.max(at, event.target.newest ?? at);
      if (event.target.newest - at > silentMs) {
        doubt();
        return listen();
      }
      ahead = Number(event.data) - Date.now();
      if (event.target.isTrue) hear();
      else listen();
    });
  };

  // Fetches the whole page. Used for links that only change the view, and when streaming is
  // blocked.
  let loaded = 0;
  const load = async (address) => {
    loaded = Date.now();
    const answer = await fetch(address, { signal: AbortSignal.timeout(silentMs) });
    if (!answer.ok || answer.redirected) throw new Error(answer.statusText);
    const page = parse(await answer.text());
    for (const region of page.querySelectorAll("main > [id]")) put(region);
    root.dataset.live = page.documentElement.dataset.live;
    title = page.title;
    hear();
  };

  const watch = () => {
    if (silence() > silentMs) doubt();
    if (document.hidden || silence() < silentMs * 0.7 || Date.now() - loaded < silentMs * 0.7) return;
    load(location.href).then(listen, () => {});
  };

  document.addEventListener("DOMContentLoaded", () => {
    title = document.title;
    dress();
    const button = find("theme");
    button.hidden = false;
    button.addEventListener("click", () => {
      const isDark = getComputedStyle(root).colorScheme === "dark"
        || (!root.dataset.theme && matchMedia("(prefers-color-scheme: dark)").matches);
      root.dataset.theme = isDark ? "light" : "dark";
      try { localStorage.setItem(theme, root.dataset.theme); } catch { /* The theme then applies to this page only. */ }
    });
    document.addEventListener("click", (event) => {
      for (const menu of document.querySelectorAll(".menu[open]")) if (!menu.contains(event.target)) menu.open = false;
    });
    if (!root.dataset.live) return;

    // Each what-if selection has its own URL. Update the regions instead of navigating.
    document.addEventListener("click", (event) => {
      const link = event.target.closest?.("a[data-stay]");
      if (!link || event.button || event.ctrlKey || event.metaKey || event.shiftKey) return;
      event.preventDefault();
      const address = link.href;
      load(address).then(() => { history.pushState(null, "", address); listen(); }, () => { location.href = address; });
    });
    addEventListener("popstate", () => { load(location.href).then(listen, () => location.reload()); });

    listen();
    setInterval(watch, 250);
    setInterval(() => renderTimes("time[data-as=age]"), 1000);
    document.addEventListener("input", (event) => { if (event.target.form) event.target.form.dataset.touched = ""; });
    // Browsers share a small connection limit among all tabs.
    document.addEventListener("visibilitychange", () => { watch(); listen(); });
    addEventListener("pageshow", (event) => { if (event.persisted) { doubt(); watch(); } });
  });
})();
