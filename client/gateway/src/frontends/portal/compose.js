// Saves the draft while it is typed, and uploads files as they are chosen, with a progress bar.

const find = (selector) => document.querySelector(selector);
const form = find("#compose");
const draft = form.getAttribute("action");
const inputs = [...form.querySelectorAll("[type=file]")];
// An element that belongs to a file input.
const part = (input, selector) => find(`#${input.dataset.prefix ?? ""}${selector}`);
// Requests go one after the other, so that older text never overwrites newer text.
let queue = Promise.resolve();
let timer;
let uploads = 0;
// Whether the draft was saved or deleted elsewhere since this form was filled in.
let isOutdated = Boolean(find("#conflict"));
let isUnsaved = isOutdated;
let isLeaving = false;
const BATCH_BYTES = 4_000_000;
const BATCH_FILES = 50;
// The files of an upload that broke off, which a second try need not send again.
const arrived = new Set();
// For each input whose upload has failed: the files to try again, which are none if they were refused.
const failures = new Map();
// The status of the last response: 0 after a network failure, and undefined if the user has cancelled the request.
let lastStatus;
const key = (file, input) => [input.name, file.name, file.size, file.lastModified].join("/");
const bytes = (files) => files.reduce((sum, file) => sum + file.size, 0);

// Posts the form with these files. Resolves to an error message, which is empty after a success.
function post(files, input, progress) {
  const data = new FormData(form);
  for (const { name } of inputs) data.delete(name);
  for (const file of files) data.append(input.name, file);
  const request = new XMLHttpRequest();
  request.open("POST", `${draft}?script=1`);
  request.responseType = "document";
  request.timeout = files.length ? 0 : 60_000;
  if (files.length) {
    showProgress(input, progress(0));
    request.upload.onprogress = ({ loaded, total }) => showProgress(input, progress(loaded / total));
    part(input, "upload button").onclick = () => request.abort();
  }
  let isCancelled = false;
  request.onabort = () => (isCancelled = true);
  isUnsaved = false;
  request.send(data);
  return new Promise((resolve) => {
    request.onloadend = () => {
      // Another window may have changed the files too.
      if (input || [200, 409].includes(request.status)) {
        for (const list of form.querySelectorAll("[id$=attached]")) {
          const stored = request.response?.getElementById(list.id);
          if (stored && !stored.isEqualNode(list)) list.replaceWith(stored);
        }
      }
      if (input) part(input, "upload").hidden = true;
      find("#revision").value = (request.response?.querySelector("#revision") ?? find("#revision")).value;
      lastStatus = isCancelled ? undefined : request.status;
      isOutdated = request.status === 409;
      find("#renew").hidden = request.status !== 403;
      isUnsaved ||= request.status !== 200;
      const fallback = files.length ? form.dataset.failed : form.dataset.offline;
      resolve(request.status === 200 ? "" : (request.response?.querySelector("[role=alert]")?.textContent ?? fallback));
    };
  });
}

function showProgress(input, fraction) {
  part(input, "upload").hidden = false;
  part(input, "upload progress").value = fraction;
  part(input, "upload output").value = `${Math.floor(fraction * 100)} %`;
}

async function save() {
  const error = await post([]);
  find("#state").textContent = error || form.dataset.saved;
  find("#state").className = error ? "error" : "hint";
  return error;
}

// Groups files into requests that a proxy lets through. A larger file goes alone.
function batches(files) {
  const groups = [];
  let room = 0;
  for (const file of files) {
    if (file.size > room || groups.at(-1)?.length >= BATCH_FILES || !groups.length) {
      groups.push([]);
      room = BATCH_BYTES;
    }
    groups.at(-1).push(file);
    room -= file.size;
  }
  return groups;
}

// The error stays, and keeps the form from being submitted, until the files have arrived or the user leaves them out.
function fail(input, error, filesToRetry = []) {
  part(input, "refusal").textContent = error;
  if (!input.multiple) return;
  failures.set(input, filesToRetry);
  part(input, "omit").hidden = false;
}

function clearFailure(input) {
  part(input, "refusal").textContent = "";
  if (failures.delete(input)) part(input, "omit").hidden = true;
}

// Uploads these files, and those of the input's last upload that did not get through.
async function upload(chosen, input) {
  const pending = (failures.get(input) ?? []).filter(({ name }) => !chosen.some((file) => file.name === name));
  const files = [...pending, ...chosen].filter((file) => !arrived.has(key(file, input)));
  if (failures.get(input)?.length) clearFailure(input);
  const { room, refusal } = part(input, "attached").dataset;
  const total = bytes(files);
  lastStatus = undefined;
  // Saving first finds an expired session before the files are sent.
  let error = total > Number(room) ? refusal : await save();
  let done = 0;
  for (const batch of batches(files)) {
    error ||= await post(batch, input, (fraction) => (done + fraction * bytes(batch)) / (total || 1));
    if (error) break;
    done += bytes(batch);
    for (const file of batch) arrived.add(key(file, input));
  }
  const missing = files.filter((file) => !arrived.has(key(file, input)));
  const names = missing.length > 5 ? "" : `${missing.map((file) => file.name).join(", ")}: `;
  const isTemporary = [0, 400, 403].includes(lastStatus) || lastStatus >= 500;
  if (error) fail(input, names + error, isTemporary ? missing : []);
  else arrived.clear();
  uploads -= 1;
}

for (const input of inputs.filter(({ multiple }) => multiple)) {
  part(input, "omit").onclick = () => {
    clearFailure(input);
    input.focus();
  };
}

// A row's problem selects that row in the table, which has no row numbers.
form.addEventListener("click", (event) => {
  const { line } = event.target.dataset;
  if (line === undefined) return;
  event.preventDefault();
  const table = find("#table");
  const lines = table.value.split("\n");
  const index = lines.lastIndexOf(line);
  table.focus();
  if (index < 0) return;
  const start = lines.slice(0, index).reduce((length, other) => length + other.length + 1, 0);
  table.setSelectionRange(start, start + line.length);
  table.scrollTop = (table.scrollHeight * index) / lines.length - table.clientHeight / 2;
});

form.addEventListener("input", ({ target }) => {
  if (target.type === "file") return;
  isUnsaved = true;
  find("#state").textContent = "";
  clearTimeout(timer);
  timer = setTimeout(() => (queue = queue.then(save)), 1500);
});

form.addEventListener("change", ({ target }) => {
  if (target.type !== "file") return;
  // A refusal ends with the next selection. One that arrives after it stays, since the user has not seen it yet.
  if (target.files.length && !failures.get(target)?.length) clearFailure(target);
  if (target.name === "table_file") {
    if (target.files.length) form.requestSubmit(part(target, "load"));
    return;
  }
  const files = [...target.files];
  if (!files.length) return;
  target.value = "";
  uploads += 1;
  queue = queue.then(() => upload(files, target));
});

// The file input that takes the files of a drag event, if any.
function dropTarget({ target, dataTransfer }) {
  if (!dataTransfer.types.includes("Files")) return undefined;
  return target.id === "table" ? find("#table_file") : inputs.find((input) => input === target);
}

form.addEventListener("dragover", (event) => {
  if (dropTarget(event)) event.preventDefault();
});

form.addEventListener("drop", (event) => {
  const input = dropTarget(event);
  if (!input) return;
  event.preventDefault();
  const { items, files } = event.dataTransfer;
  if ([...items].some((item) => item.webkitGetAsEntry()?.isDirectory)) {
    fail(input, form.dataset.folder, failures.get(input));
  } else if (files.length > 1 && !input.multiple) {
    fail(input, input.dataset.several);
  } else {
    input.files = files;
    input.dispatchEvent(new Event("change", { bubbles: true }));
  }
});

// The page is left only once its text and its files are stored, or for the page that keeps them and offers a choice.
form.addEventListener("submit", (event) => {
  event.preventDefault();
  clearTimeout(timer);
  const action = event.submitter?.getAttribute("formaction") ?? draft;
  queue = queue.then(async () => {
    if (event.submitter?.name === "replace") find("#revision").value = event.submitter.value;
    for (const [input, files] of [...failures]) {
      if (!files.length) continue;
      uploads += 1;
      await upload([], input);
    }
    // Removing a file is the way to make room for one that was refused.
    const [blocked] = [...failures].find(([, files]) => files.length || !action.includes("?remove=")) ?? [];
    if (blocked) return blocked.focus();
    if ((await save()) && !isOutdated) return;
    isLeaving = true;
    form.action = action;
    form.submit();
  });
});

addEventListener("pageshow", () => (isLeaving = false));
addEventListener("beforeunload", (event) => {
  if (!isLeaving && (isUnsaved || uploads > 0 || failures.size > 0)) event.preventDefault();
});
