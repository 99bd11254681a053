/**
 * Preloaded into a node with `node --import`. Shifts `Date.now` by the milliseconds in the file
 * that `CLOCK_OFFSET_FILE` names, from the first reading on.
 */
import { readFileSync } from "node:fs";

const path = process.env["CLOCK_OFFSET_FILE"]!;
const trueNow = Date.now.bind(Date);
Date.now = () => trueNow() + Number(readFileSync(path, "utf8"));
