/**
 * Tests the sandbox and the limits. test/long/redis/lua-against-redis.test.ts tests the language.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { ErrorReply, type RespReply } from "../../../core/commands/reply.ts";
import { shortenSlices } from "../tasks/short-slices.fixture.ts";
import { loadLuaEngine, type ScriptHost, type ScriptLimit } from "./lua-engine.ts";

const engine = await loadLuaEngine();
const TIME_LIMIT = new CommandFailure("ERR time limit");
const MEMORY_LIMIT = /memory limit/;
const NO_LIMIT: ScriptLimit = { isLong: false, waitMsMax: Infinity, check: () => undefined };
/** Takes years, in one call of a C function. */
const BACKTRACK = `string.find(("a"):rep(60), ("a*"):rep(30) .. "b")`;

/** Runs a script whose commands return their last argument after a wait. */
async function run(
  script: string,
  host: Partial<ScriptHost> = {},
  limit: Partial<ScriptLimit> = {},
  token?: string,
): Promise<unknown> {
  if (!engine.has(script)) await engine.compile(script, Buffer.from(script, "latin1"), NO_LIMIT);
  const whole: ScriptHost = { call: async (args) => args.at(-1)!, isAllowed: () => true, ...host };
  return plain(await engine.run(script, [], [], whole, { ...NO_LIMIT, ...limit }, token));
}

function plain(reply: RespReply): unknown {
  if (reply instanceof Uint8Array) return Buffer.from(reply).toString("latin1");
  if (reply instanceof ErrorReply) return `-${reply.text.split(" script: ")[0]}`;
  return Array.isArray(reply) ? reply.map(plain) : reply;
}

async function assertFails(script: string, message: RegExp): Promise<void> {
  assert.match(String(await run(script)), message, script);
}

test("lua: scripts see only the listed globals, and cannot load bytecode", async () => {
  const names = "local t = {} for name in pairs(_G) do t[#t + 1] = name end table.sort(t) ";
  assert.equal(
    await run(`${names} return table.concat(t, " ")`),
    "ARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error getmetatable " +
      "ipairs loadstring math next pairs pcall rawequal rawget rawset redis select setmetatable " +
      "string struct table tonumber tostring type unpack xpcall",
  );
  assert.equal(await run("return string.dump or ('').dump"), null);
  await assertFails(`return select(2, loadstring("\\27Lua"))`, /attempt to load a binary chunk/);
  await assertFails(`return loadstring("return io")()`, /nonexistent global variable 'io'/);
  await assert.rejects(run("\x1bLua"), /attempt to load a binary chunk/);
});

test("lua: a script cannot change a table that other scripts use", async () => {
  const shared = ["_G", "_ENV", "redis", "string", "cjson", "getmetatable('')"];
  const indirect = ["getmetatable('').__index", "rawget(_G, 'math')", "select(2, pairs(_G)) or _G"];
  for (const table of [...shared, ...indirect]) {
    for (const change of [
      "t.call = 1",
      "rawset(t, 'call', 1)",
      "setmetatable(t, {})",
      "table.insert(t, 1)",
      "table.insert(t, 5, 1)",
    ]) {
      await assertFails(`local t = ${table} ${change}`, /readonly table/);
    }
    assert.equal(await run(`return getmetatable(${table}) or next(${table})`), null);
  }
  await assertFails("loadstring('x = 1')()", /readonly table/);
  await assertFails("setmetatable('', {})", /table expected/);
  await assertFails("setmetatable(cjson.null, {})", /table expected/);
});

test("lua: a run leaves nothing behind for the next one", async () => {
  for (const script of [
    "local seen = KEYS[1] or getmetatable(ARGV) KEYS[1] = 1 setmetatable(ARGV, {}) return seen",
    "local seen = rawget(_ENV, 'mark') _ENV = { mark = 1, rawget = rawget } return seen",
  ]) {
    assert.deepEqual([await run(script), await run(script)], [null, null]);
  }
  await run(`redis.setresp(3) collectgarbage("stop") math.randomseed(1)
    setmetatable({}, { __gc = function() redis.call("FLUSHALL") end })`);
  const call = (_: unknown, protocol: number): number => protocol;
  assert.equal(await run("collectgarbage() return redis.call('x')", { call }), 2);
  await run("setmetatable({}, { __gc = function() while true do end end }) collectgarbage()");
  const draw = "local x = math.random(1e9) .. math.random(1e9) math.randomseed(1) return x";
  assert.notEqual(await run(draw), await run(draw));
});

test("lua: more runs than sandboxes interleave, and each gets its own replies", async () => {
  const script = `local c = coroutine.wrap(function() return pcall(redis.call, "x") end)
    return { redis.call("x"), select(2, c()) }`;
  const ids = Array.from({ length: 40 }, (_, id) => id);
  assert.deepEqual(
    await Promise.all(ids.map((id) => run(script, { call: () => nextTurn(id) }))),
    ids.map((id) => [id, id]),
  );
});

test("lua: a run that has waited too long for a sandbox does not start", async () => {
  let release!: (reply: number) => void;
  const released = new Promise<number>((resolve) => (release = resolve));
  await Promise.all([run("redis.call('x')"), run("return 1")]);
  const busy = Array.from({ length: 16 }, () => run("redis.call('x')", { call: () => released }));
  const queued = run("return 1", {}, { waitMsMax: 2 });
  assert.equal(await run("return 1", {}, { isLong: true }), 1, "long runs have other sandboxes");
  // A timer counts from the start of its turn of the event loop, so it could fire too early.
  const queuedAt = performance.now();
  while (performance.now() < queuedAt + 3) await nextTurn();
  release(1);
  await assert.rejects(queued, /waited more than 2 ms/);
  await Promise.all(busy);
  assert.equal(await run("return 1"), 1);
});

test("lua: the slow scripts of one token do not keep another token from the sandboxes", async () => {
  await run("redis.call('x')");
  const running: { readonly token: string; readonly end: () => void }[] = [];
  const start = (token: string): Promise<unknown> => {
    const call = () => new Promise<null>((end) => running.push({ token, end: () => end(null) }));
    return run("redis.call('x')", { call }, {}, token);
  };
  const untilStarted = async (count: number): Promise<void> => {
    while (running.length < count) await nextTurn();
  };
  const runs = Array.from({ length: 18 }, () => start("slow"));
  await untilStarted(16);
  runs.push(start("other"), start("other"));
  await untilStarted(17);
  // The first end only brings the runs back to their limit.
  running[0]!.end();
  running[1]!.end();
  await untilStarted(18);
  for (let at = 2; at < runs.length; at++) {
    await untilStarted(at + 1);
    running[at]!.end();
  }
  await Promise.all(runs);
  assert.deepEqual(
    running.slice(16).map(({ token }) => token),
    ["other", "other", "slow", "slow"],
  );
});

test("lua: no construct evades the time limit, and the next script runs normally", async (t) => {
  shortenSlices(t);
  for (const script of [
    "while true do end",
    "::again:: goto again",
    "local function f() return f() end f()",
    "while true do pcall(function() while true do end end) end",
    "xpcall(error, function() while true do end end)",
    "xpcall(cjson.decode, function() while true do end end)",
    "xpcall(cmsgpack.unpack, function() while true do end end, '\\129\\192\\1')",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "local x <close> = setmetatable({}, { __close = function() while true do end end })",
    "tostring(setmetatable({}, { __tostring = function() while true do end end }))",
    "table.sort({ 1, 2 }, function() while true do end end)",
    "string.gsub('a', '.', function() while true do end end)",
    "string.rep('', 2e9)",
    `pcall(function() ${BACKTRACK} end)`,
    `string.gsub(("a"):rep(1e5), ".-b", "")`,
    `string.find(("a"):rep(2e6), ("a"):rep(1e6) .. "b", 1, true)`,
    "local s = ('a'):rep(1e6) while true do local _ = s .. 'b' end",
    "local s = ('a'):rep(1e6) while true do redis.sha1hex(s) end",
    "local s = (' '):rep(1e6) .. 1 while true do cjson.decode(s) end",
    "local s = (' '):rep(1e6) while true do struct.size(s) end",
    "local s = '\\221\\0\\15\\0\\0' .. ('\\192'):rep(1e6) while true do cmsgpack.unpack(s) end",
    "local t = {} for i = 1, 16 do t[i] = t end cmsgpack.pack(t)",
    "while true do collectgarbage() end",
    "while true do redis.pcall('x') end",
  ]) {
    let checksLeft = 30;
    const check = (): CommandFailure | undefined => (checksLeft-- > 0 ? undefined : TIME_LIMIT);
    await assert.rejects(run(script, {}, { check }), TIME_LIMIT, script);
    assert.equal(await run("return redis.call('ECHO', 'next')"), "next");
  }
});

test("lua: a long script lets other work run, in any coroutine or callback", async () => {
  const loop = "local n repeat n = 0 for i = 1, 1e5 do n = n + 1 end until redis.call('done') == 1";
  for (const script of [
    `${loop} return n`,
    `return select(2, pcall(coroutine.wrap(function()
      return coroutine.wrap(function() ${loop} return n end)()
    end)))`,
    `return string.gsub("a", ".", function() ${loop} return n end) + 0`,
  ]) {
    let done = 0;
    const longs = [1, 2].map(() => run(script, { call: () => done }));
    await nextTurn();
    done = (await run("return 1")) as number;
    assert.deepEqual(await Promise.all(longs), [1e5, 1e5]);
  }
});

test("lua: a series of short scripts lets other work run", async () => {
  const turn = { hasEnded: false };
  setImmediate(() => (turn.hasEnded = true));
  for (let count = 0; !turn.hasEnded; count++) {
    assert.ok(count < 100_000);
    await run("return string.rep('a', 1e4):len()");
  }
});

test("lua: a long library call is suspended many times, and has the right result", async (t) => {
  shortenSlices(t);
  const text = "local s = ('a'):rep(1e3):rep(2e3)";
  const list = "local t = {} for i = 1, 1e5 do t[i] = 'x' end";
  for (const [setup, call, expected] of [
    ["local s = ('a'):rep(1e3)", "s:find('.-b') or s:match('.-b') or 0", 0],
    ["local s = ('a'):rep(1e3) .. 'cb'", "#s:gmatch('a-b')()", 1],
    [text, "select(2, s:sub(5e5):gsub('a', 'b'))", 1_500_001],
    [text, "#s:upper():reverse()", 2e6],
    [text, "#('%q'):format(s)", 2e6 + 2],
    [text, "#cjson.decode(cjson.encode(s))", 2e6],
    [`${text}:rep(10)`, "#redis.sha1hex(s)", 40],
    ["", "#('a'):rep(2e6)", 2e6],
    [list, "#table.concat(t, ',')", 2e5 - 1],
    [list, "table.sort(t) or #t", 1e5],
    [list, "#cjson.encode(t)", 4e5 + 1],
    [list, "#cmsgpack.pack(t)", 2e5 + 5],
    [`${list} t = cjson.encode(t)`, "#cjson.decode(t)", 1e5],
    [`${list} t = cmsgpack.pack(t)`, "#cmsgpack.unpack(t)", 1e5],
    ["local s = ('b'):rep(1e5)", "struct.size(s)", 1e5],
    ["local s = ('x = x + 1 '):rep(5e4)", "loadstring('local x = 0 ' .. s .. 'return x')()", 5e4],
    ["local t = {} for i = 1, 2e5 do t[i] = {} end", "collectgarbage()", 0],
    [
      "local meta = { __tostring = function() for i = 1, 1e6 do end return 'done' end }",
      "tostring(setmetatable({}, meta))",
      "done",
    ],
  ] as const) {
    let suspensions = 0;
    const limit = {
      check: (): undefined => {
        suspensions++;
      },
    };
    const host = { call: () => (suspensions = 0) };
    assert.equal(await run(`${setup} redis.call('x') return ${call}`, host, limit), expected, call);
    assert.ok(suspensions >= 3, `${call} was suspended ${suspensions} times`);
  }
});

test("lua: large scripts, arguments and replies are converted in steps", async (t) => {
  shortenSlices(t);
  let suspensions = 0;
  const limit = {
    ...NO_LIMIT,
    check: (): undefined => {
      suspensions++;
    },
  };
  await engine.compile("large", Buffer.from(`local x ${"x = 1 ".repeat(1e5)}`), limit);
  assert.ok(suspensions >= 5);
  const call = (): RespReply => Array<number>(1e5).fill(1);
  const counts: number[] = [];
  for (const script of ["", "redis.call('x')", "return redis.call('x')"]) {
    suspensions = 0;
    await run(script, { call }, limit);
    counts.push(suspensions);
  }
  assert.ok(counts[1]! >= 5 && counts[2]! >= counts[1]! + 5, counts.join());
});

test("lua: no construct evades the memory limit, and the next script runs normally", async () => {
  const big = "local s = ('a'):rep(1e3):rep(1e4) local t = {} for i = 1, 20 do t[i] = s end";
  for (const script of [
    "pcall(string.rep, 'a', 1e9)",
    "local s = 'a' while true do pcall(function() s = s .. s end) end",
    `${big} local filler = s:rep(5) return t`,
    `${big} return { err = s }`,
    `${big} local filler = s:rep(5) cmsgpack.pack(t)`,
    `${big} local filler = s:rep(5) struct.pack(("s"):rep(20), unpack(t))`,
    `${big} while true do redis.call("SET", s, 1) end`,
    `${big} local filler = s:rep(5) cjson.encode(t)`,
    `${big} local filler = s:rep(5) t = {} t[1], t[2] = t, t return t`,
  ]) {
    await assert.rejects(run(script), MEMORY_LIMIT, script);
    assert.equal(await run("return redis.call('ECHO', 'next')"), "next");
  }
});

test("lua: large scripts share one memory limit, which small scripts do not need", async () => {
  const large = "local s = ('a'):rep(1e3):rep(4e4) redis.call('x') return #s";
  let finish!: (reply: null) => void;
  let first!: Promise<unknown>;
  await new Promise<void>((started) => {
    const call = (): Promise<null> => {
      started();
      return new Promise((resolve) => (finish = resolve));
    };
    first = run(large, { call });
  });
  await assert.rejects(run(large), MEMORY_LIMIT);
  assert.equal(await run("return #('a'):rep(1e6)"), 1e6);
  finish(null);
  assert.deepEqual([await first, await run(large)], [4e7, 4e7]);
});

test("lua: deep recursion is an error of the script", async () => {
  for (const script of [
    "local function f() return 1 + f() end f()",
    "local function f() return coroutine.wrap(f)() end f()",
    "local t = setmetatable({}, { __index = function(t, k) return t[k] end }) return t.x",
    `local t = {} setmetatable(t, { __tostring = function() return ("%s"):format(t) end })
      tostring(t)`,
    `local t = {} setmetatable(t, { __index = function() return ("a"):gsub(".", t) end })
      return t.x`,
    "error(select(2, loadstring(('('):rep(1e4) .. 1)), 0)",
    "string.find(('a'):rep(1e4), ('a?'):rep(1e4))",
    "cjson.decode(('['):rep(1e4))",
    "cmsgpack.unpack(('\\145'):rep(1e4))",
    "unpack({}, 1, 1e7)",
  ]) {
    assert.match(String(await run(script).catch(String)), /ERR .*(overflow|too complex|too many)/i);
  }
  await assertFails("local t = {} t[1] = t return t", /reached lua stack limit/);
});

test("lua: a script cannot catch an exception of its host", async () => {
  const failure = new Error("aborted");
  const fail = (): never => {
    throw failure;
  };
  for (const call of [fail, async () => fail()]) {
    for (const script of [
      "pcall(redis.pcall, 'x')",
      "coroutine.resume(coroutine.create(redis.call), 'x')",
      "xpcall(error, function() redis.call('x') end)",
    ]) {
      await assert.rejects(run(script, { call }), failure);
    }
  }
  const handled = "xpcall(cjson.decode, function() return redis.call('ECHO', 'a') end)";
  assert.equal(await run(`return select(2, ${handled})`), "a");
  await assertFails("coroutine.yield()", /attempt to yield/);
});

test("lua: strings keep every byte, in the source, in commands and in replies", async () => {
  const bytes = String.fromCharCode(...Array.from({ length: 256 }, (_, byte) => byte));
  const literal = bytes.replaceAll(/[\r\n"\\]/g, (char) => `\\0${char.charCodeAt(0)}`);
  for (const count of [1, 40]) {
    const script = `local s = redis.call("ECHO", ("${literal}"):rep(${count}))
      return cmsgpack.unpack(cmsgpack.pack(cjson.decode(cjson.encode(s))))`;
    assert.equal(await run(script), bytes.repeat(count));
  }
});
