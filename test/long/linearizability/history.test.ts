/** Tests the model that Porcupine uses, with short histories whose verdicts are known. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { goProgram } from "../../support/programs.ts";
import { checkWithPorcupine, type RecordedCall } from "./history.ts";

/** Each call is `operation:argument:reply:outcome`, and ends before the next one starts. */
const VERDICTS = {
  "set:1 increment::2 swap:5:2 set-if-absent:6:false delete::true get": "Ok",
  "push:1:1 push:2:2 get::1,2, pop::1 pop::2 pop": "Ok",
  "set:1::unknown get": "Ok",
  "set:1::unknown get get::1": "Ok",
  "set:1::unknown get::1 get": "Illegal",
  "set:1::failed get::1": "Illegal",
  "set:1 set:2 get::1": "Illegal",
  "set:1 swap:2:1 swap:3:1": "Illegal",
  "set:1 delete::true delete::true": "Illegal",
  "increment::1 increment::1": "Illegal",
  "set-if-absent:1:true set-if-absent:2:true": "Illegal",
  "push:1:1 pop::1 pop::1": "Illegal",
};

test("porcupine: the model accepts only what one server could reply", goProgram(), async (t) => {
  const directory = mkdtempSync(join(tmpdir(), "gramme-history-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const calls = Object.keys(VERDICTS).flatMap((key) =>
    key.split(" ").map((call, index) => {
      const [operation, argument = "", reply = "", outcome = "ok"] = call.split(":");
      const times = { startUs: 2 * index, endUs: 2 * index + 1 };
      return { client: 0, key, operation, argument, reply, outcome, ...times } as RecordedCall;
    }),
  );
  const verdicts = await checkWithPorcupine(calls, directory);
  assert.deepEqual(Object.fromEntries(verdicts.map(({ key, result }) => [key, result])), VERDICTS);
});
