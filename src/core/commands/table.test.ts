import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { Random } from "../base/random.ts";
import { utf8Encode } from "../base/utf8.ts";
import { EMPTY_RECORD } from "../model/causality/record.ts";
import { DATA_TYPES, isPartPath, partPath } from "../model/crdt/data-type.ts";
import { runOf, viewOfRow } from "../model/crdt/single-row.fixture.ts";
import type { CommandCall } from "./command.ts";
import { REPLY, type RespReply } from "./reply.ts";
import { ALL_COMMANDS, commandNamed, commandOf } from "./table.ts";
import * as signatures from "./signatures.ts";

const WORDS = ["", ..."0 1 -1 g * > - + # ! inf NX PX MAXLEN".split(" ")].map((word) =>
  utf8Encode(word),
);

test("commands: no input crashes one, and one that fails or reads changes nothing", () => {
  const random = new Random(1);
  for (const command of ALL_COMMANDS) {
    assert.equal(commandNamed(command.name), command);
    for (let round = 0; round < 150; round++) {
      const reader = new ByteReader(
        Uint8Array.from({ length: 64 }, () => random.pick([0, 0, 0, 1, 1, 2, 4, 33])),
      );
      const operands = Array.from({ length: random.integer(7) }, () => random.pick(WORDS));
      const input = command.name.startsWith("internal|") ? command.input.read(reader) : operands;
      if (reader.failed) continue;
      const view = viewOfRow(EMPTY_RECORD, 1_000);
      const dataType = random.pick(DATA_TYPES);
      for (const name of dataType === "text" ? [""] : ["e", "gg", "m", "s1:g:p"]) {
        if (random.chance(0.7)) view.put(partPath(dataType, name), random.pick(WORDS));
      }
      for (const trait of ["inputSize", "isBlind", "onlyAdds", "padsTo", "replacement"] as const) {
        command[trait]?.(input);
      }
      const { changeCount } = view;
      const run = runOf({ command, input }, "origin", 2);
      const failure = run.proceed(view);
      if (failure === undefined) command.reply.write(new ByteWriter(), run.reply);
      if (failure !== undefined || command.effect === "read") {
        assert.equal(view.changeCount, changeCount, command.name);
      }
      assert.ok(
        view.steps.every((step) => !("path" in step) || isPartPath(step.path)),
        command.name,
      );
    }
  }
});

test("commands: each signature agrees with the command of its name", () => {
  for (const signature of Object.values(signatures)) {
    if (typeof signature === "function") continue;
    const call: CommandCall = { command: signature, input: WORDS };
    const command = commandOf(call);
    for (const field of ["effect", "input", "reply", "replyBytes"] as const) {
      assert.equal(signature[field], command[field], `${field} of ${command.name}`);
    }
    assert.equal(call.command.replacement?.(WORDS), command.replacement?.(WORDS), command.name);
    if (command.name.startsWith("internal|")) continue;
    assert.deepEqual(call.command.inputSize!(WORDS), command.inputSize!(WORDS), command.name);
  }
  for (const { name, reply } of ALL_COMMANDS) {
    assert.equal(signatures.replySignatureNamed(name)?.reply, reply, name);
  }
});

test("replies: the decoder rejects one that is nested too deeply", () => {
  for (const depth of [400, 600]) {
    let reply: RespReply = 1;
    for (let level = 0; level < depth; level++) reply = [reply];
    const writer = new ByteWriter();
    REPLY.write(writer, reply);
    const reader = new ByteReader(writer.finish());
    REPLY.read(reader);
    assert.equal(reader.finished, depth === 400);
  }
});

function callOfLine(line: string, from = 2): CommandCall {
  const words = line.split(" ");
  const input = words.slice(from).map((word) => utf8Encode(word));
  return { command: commandNamed(words[0]!)!, input };
}

test("commands: an offset beyond any value does not count toward a quota", () => {
  const call = callOfLine(`setrange k ${Number.MAX_SAFE_INTEGER} x`);
  assert.equal(commandOf(call).padsTo!(call.input), 0);
});

test("commands: XCLAIM cannot fill the memory by repeating an entry with many fields", () => {
  const view = viewOfRow(EMPTY_RECORD, 1_000);
  const run = (call: CommandCall) => runOf(call, "origin", 2).proceed(view)?.code;
  assert.equal(run(callOfLine(`xadd k 1${" f".repeat(2_000)}`)), undefined);
  assert.equal(run(callOfLine("xgroup|create create k g 0", 0)), undefined);
  assert.equal(run(callOfLine(`xclaim k g c 0${" 1".repeat(600)} FORCE`, 0)), "VALUE_TOO_LARGE");
});
