/** Loaded with `--import`, this module writes the resource usage of the process to descriptor 3. */
import { writeSync } from "node:fs";

process.on("exit", () => writeSync(3, JSON.stringify(process.resourceUsage())));
