/** Measures the CPU time of the Lua interpreter and of its boundary, without a store. */
import { utf8Encode } from "#src/core/base/utf8.ts";
import { loadLuaEngine, type ScriptHost } from "#src/gateway/redis/lua/lua-engine.ts";
import type { MicroResult } from "./micro.ts";

const OPERATIONS = 20_000;
const TRIALS = 7;
const VALUE = utf8Encode("value");
const KEYS = Array.from({ length: 9 }, (_, index) => utf8Encode(`bull:{queue}:key${index}`));
const COMMAND = 'redis.call("HGET", KEYS[1], "field")';
const OPTIONS = "{ attempts = 3, delay = 0, name = 'mail' }";

export async function benchLua(): Promise<readonly MicroResult[]> {
  return [
    await measure("script with nine keys", "", 1),
    await measure("synchronous command", COMMAND, 100),
    await measure("asynchronous command", COMMAND, 100, async () => VALUE),
    await measure("cjson round trip", `cjson.decode(cjson.encode(${OPTIONS}))`, 100),
    await measure("cmsgpack round trip", `cmsgpack.unpack(cmsgpack.pack(${OPTIONS}))`, 100),
  ];
}

async function measure(
  name: string,
  statement: string,
  perScript: number,
  call: ScriptHost["call"] = () => VALUE,
): Promise<MicroResult> {
  const engine = await loadLuaEngine();
  engine.compile(name, utf8Encode(`for i = 1, ${perScript} do ${statement} end return 1`));
  const host = { call, isAllowed: () => true, timeMsMax: Infinity };
  let best = Infinity;
  for (let trial = 0; trial < TRIALS; trial++) {
    const before = process.cpuUsage();
    for (let done = 0; done < OPERATIONS; done += perScript) await engine.run(name, KEYS, [], host);
    const { user, system } = process.cpuUsage(before);
    best = Math.min(best, (1_000 * (user + system)) / OPERATIONS);
  }
  return { name, nanosecondsPerOperation: best };
}
