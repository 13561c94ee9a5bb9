// Verification runs in a worker, so that the page stays responsive and can cancel it.

import { judge } from "./judge.ts";
import type { Request } from "./report.ts";

addEventListener("message", ({ data }: MessageEvent<Request>) => {
  void judge(data).then((report) => {
    postMessage(report);
  });
});
