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

async function upload(chosen, input) {
  const key = (file) => [input.name, file.name, file.size, file.lastModified].join("/");
  const files = chosen.filter((file) => !arrived.has(key(file)));
  const { room, refusal } = part(input, "attached").dataset;
  const total = bytes(files);
  // Saving first finds an expired session before the files are sent.
  let error = total > Number(room) ? refusal : await save();
  let done = 0;
  for (const batch of batches(files)) {
    error ||= await post(batch, input, (fraction) => (done + fraction * bytes(batch)) / (total || 1));
    if (error) break;
    done += bytes(batch);
    for (const file of batch) arrived.add(key(file));
  }
  const names = files.length > 5 ? "" : `${files.map((file) => file.name).join(", ")}: `;
  if (error) part(input, "refusal").textContent = names + error;
  else arrived.clear();
  uploads -= 1;
}

form.addEventListener("input", ({ target }) => {
  if (target.type === "file") return;
  isUnsaved = true;
  find("#state").textContent = "";
  clearTimeout(timer);
  timer = setTimeout(() => (queue = queue.then(save)), 1500);
});

form.addEventListener("change", ({ target }) => {
  if (target.type !== "file") return;
  part(target, "refusal").textContent = "";
  if (target.name === "table_file") {
    if (target.files.length) form.requestSubmit(part(target, "load"));
    return;
  }
  const files = [...target.files];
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
    part(input, "refusal").textContent = form.dataset.folder;
  } else if (files.length > 1 && !input.multiple) {
    part(input, "refusal").textContent = input.dataset.several;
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
  const wasUploading = uploads > 0;
  queue = queue.then(async () => {
    if (event.submitter?.name === "replace") find("#revision").value = event.submitter.value;
    const isRefused = wasUploading && inputs.some((input) => input.multiple && part(input, "refusal").textContent);
    if (isRefused || ((await save()) && !isOutdated)) return;
    isLeaving = true;
    form.action = action;
    form.submit();
  });
});

addEventListener("pageshow", () => (isLeaving = false));
addEventListener("beforeunload", (event) => {
  if (!isLeaving && (isUnsaved || uploads > 0)) event.preventDefault();
});
