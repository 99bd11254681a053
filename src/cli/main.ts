#!/usr/bin/env node
/**
 * The entry point of `gramme`: dispatch and error handling.
 *
 * Commands set `process.exitCode` and let the event loop drain, so that exiting never
 * truncates output.
 */
import { type Command, CommanderError } from "commander";
import { commandIn, createProgram } from "./program.ts";
import { EXIT } from "./shared/exit-codes.ts";
import { reportFailure } from "./shared/failure.ts";
import {
  dropServiceVariables,
  rejectMissingValues,
  warnAboutRepeatedFlags,
  warnAboutUnknownVariables,
} from "./shared/ignored-input.ts";

// Disk reads run in the thread pool, whose four threads would limit a node on a slow disk. This
// takes effect unless the pool has already started.
process.env["UV_THREADPOOL_SIZE"] ??= "16";

async function main(args: readonly string[]): Promise<void> {
  const requested = commandIn(args);
  if (requested === "start") {
    const { importCompiled } = await import("./node/import-compiled.ts");
    await importCompiled(() => import("../core/node/node.ts"));
  }
  const program = await createProgram((name) => name === requested);
  dropServiceVariables();
  warnAboutRepeatedFlags(program);
  program.hook("preAction", async (_, command) => {
    rejectMissingValues(command, args);
    // A warning would corrupt the prompt while the shell completes a word.
    if (requested !== "completion") await warnAboutUnknownVariables(command);
  });
  try {
    await program.parseAsync(args, { from: "user" });
  } catch (error) {
    if (error instanceof CommanderError) {
      process.exitCode = error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    } else {
      const entry = program.commands.find((command) => command.name() === requested);
      process.exitCode = reportFailure(error, entry !== undefined && wantsJson(entry));
    }
  }
}

/** Returns true if the command, or the subcommand that ran, received `--json`. */
function wantsJson(command: Command): boolean {
  return command.opts()["json"] === true || command.commands.some(wantsJson);
}

/** A closed pipe, as in `gramme status | head -1`, is not an error. */
process.stdout.on("error", (error: NodeJS.ErrnoException) => {
  if (error.code !== "EPIPE") throw error;
  process.exit();
});
process.stderr.on("error", () => {});

await main(process.argv.slice(2));
