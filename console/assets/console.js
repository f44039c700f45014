// Keeps a page live: fetches it again, and applies the differences to its <main>. Also reports the
// browser's time zone, and operates the checkbox that selects all rows.
"use strict";

/** A refresh that takes longer counts as failed. */
const TIMEOUT_MS = 15000;

/**
 * Makes `node` equal to `wanted`. Unchanged nodes stay, and with them focus, selection and input.
 * @param {ChildNode} node
 * @param {ChildNode} wanted
 */
function patch(node, wanted) {
  if (node.isEqualNode(wanted)) return;
  if (!(node instanceof Element && wanted instanceof Element) || node.tagName !== wanted.tagName) {
    node.replaceWith(wanted);
    return;
  }
  for (const name of node.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) node.setAttribute(name, value);
  const [children, wantedChildren] = [[...node.childNodes], [...wanted.childNodes]];
  children.forEach((child, i) => (i < wantedChildren.length ? patch(child, wantedChildren[i]) : child.remove()));
  node.append(...wantedChildren.slice(children.length));
}

/**
 * @param {HTMLElement} main
 * @returns {Promise<boolean>} whether the console responded with a page
 */
async function refresh(main) {
  const response = await fetch(location.href, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  if (response.redirected) {
    // The session has ended.
    location.assign(response.url);
    return true;
  }
  const wanted = new DOMParser().parseFromString(await response.text(), "text/html").querySelector("main");
  if (wanted) patch(main, wanted);
  return wanted !== null;
}

/** @param {HTMLElement} main */
function keepLive(main) {
  if (!main.dataset.refresh) return;
  setTimeout(async () => {
    if (!document.hidden) document.getElementById("offline").hidden = await refresh(main).catch(() => false);
    keepLive(main);
  }, 1000 * Number(main.dataset.refresh));
}

/** The server renders times in the zone of this cookie. A page that was rendered without it is reloaded. */
function reportTimeZone() {
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const isReported = () => document.cookie.split("; ").includes(`raftmq_zone=${zone}`);
  if (isReported()) return;
  document.cookie = `raftmq_zone=${zone}; Path=/; Max-Age=31536000; SameSite=Lax`;
  const rendered = document.body.dataset.zone;
  if (isReported() && rendered && rendered !== zone) location.reload();
}

document.getElementById("select-all")?.addEventListener("change", ({ target }) => {
  for (const box of target.form.querySelectorAll("tbody [type=checkbox]")) box.checked = target.checked;
});
reportTimeZone();
keepLive(document.querySelector("main"));
