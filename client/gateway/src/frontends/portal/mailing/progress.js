// Follows a mailing that is being sent or withdrawn. A reload would take the keyboard's focus away.

const POLL_INTERVAL_MS = 5000;

async function fetchPage() {
  const response = await fetch(location.href, { redirect: "manual" });
  // The session has ended.
  if (response.type === "opaqueredirect") location.reload();
  return response.ok ? new DOMParser().parseFromString(await response.text(), "text/html") : undefined;
}

while (document.querySelector("#refresh")) {
  await new Promise((resolve) => setTimeout(resolve, POLL_INTERVAL_MS));
  const page = await fetchPage().catch(() => undefined);
  if (page?.querySelector("#refresh")) {
    // Nothing that can have the focus changes meanwhile.
    const progress = page.querySelector("#sent");
    if (progress) document.querySelector("#sent")?.replaceWith(progress);
  } else if (page) {
    const target = (control) => control.href ?? control.form?.action;
    const focused = target(document.activeElement);
    document.querySelector("main").replaceWith(page.querySelector("main"));
    const control = [...document.querySelectorAll("main :is(a, button)")].find((other) => target(other) === focused);
    if (document.activeElement === document.body) control?.focus({ preventScroll: true });
  }
}
