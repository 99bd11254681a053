/** The process that applies the loads of `baseline.ts` to one build. */
import { pathToFileURL } from "node:url";
import type * as gramme from "gramme";
import { type Load, LOADS, type Ports } from "./loads.ts";

export interface CallerSetup extends Ports {
  /** The path of the build's library. Half of a queue's work is in the client. */
  readonly library: string;
  readonly cluster: readonly string[];
}

export interface Round {
  readonly load: string;
  readonly seconds: number;
}

const { library, cluster, ...ports } = JSON.parse(process.argv[2]!) as CallerSetup;
const { open } = (await import(pathToFileURL(library).href)) as typeof gramme;
const stores = { remote: await open({ cluster }), embedded: await open({ memory: true }) };
/** The first round of a load, which only warms it up, also writes its keys. */
const started = new Map<string, Load>();

process.on("message", (round: Round) => void run(round).then((count) => process.send!(count)));
process.on("disconnect", () => process.exit());
process.send!(0);

async function run({ load, seconds }: Round): Promise<number> {
  const db = load.startsWith("embedded") ? stores.embedded : stores.remote;
  if (!started.has(load)) started.set(load, await LOADS[load]!(db, ports));
  return started.get(load)!(seconds);
}
