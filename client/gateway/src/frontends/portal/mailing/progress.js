// Follows a mailing that is being sent or withdrawn. A reload would take the keyboard's focus away.

const POLL_INTERVAL_MS = 5000;

async function fetchPage() {
  const response = await fetch(location.href, { redirect: "manual" });
  // The session has ended.
  if (response.type === "opaqueredirect") location.reload();
  return response.ok ? new DOMParser().parseFromString(await response.text(), "text/html") : undefined;
}

// Replaces only the nodes that differ, so that the others keep the focus and a click in progress.
function update(node, newNode) {
  if (node.isEqualNode(newNode)) return;
  const [children, newChildren] = [[...node.childNodes], [...newNode.childNodes]];
  if (node.cloneNode().isEqualNode(newNode.cloneNode()) && children.length === newChildren.length) {
    children.forEach((child, index) => update(child, newChildren[index]));
  } else {
    node.replaceWith(newNode);
  }
}

while (document.querySelector("#refresh")) {
  await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  const page = await fetchPage().catch(() => undefined);
  if (!page) continue;
  const target = (control) => control.href ?? control.form?.action;
  const focused = target(document.activeElement);
  update(document.querySelector("main"), page.querySelector("main"));
  const control = [...document.querySelectorAll("main :is(a, button)")].find((other) => target(other) === focused);
  if (target(document.activeElement) !== focused) control?.focus({ preventScroll: true });
}
