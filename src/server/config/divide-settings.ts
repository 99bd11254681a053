/** Derives the settings of one process from those of its node (`gramme start --processes`). */
import { memberIdOf } from "../../core/model/node-id.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { processDirectory } from "../disk/directory/process-marker.ts";
import { MAX_MEMORY_MIN } from "./max-memory.ts";
import type { ResolvedSettings } from "./node-settings.ts";
import type { ProcessSettings } from "./process-settings.ts";
import { SettingsError } from "./settings-error.ts";

const PORT_MAX = 65_535;

export function divideSettings(node: ResolvedSettings, index: number): ResolvedSettings {
  const { id, listen, advertise, processes, storage, seeds, join } = node;
  // Process 0 is the first to know the layout, and it knows the other nodes from their seeds.
  const first = index === 0 ? [] : [formatAddress(advertise)];
  return {
    ...node,
    id: memberIdOf(id, index),
    listen: { ...listen, port: listen.port + index },
    advertise: { ...advertise, port: advertise.port + index },
    seeds: [...seeds, ...first],
    join: join.length === 0 ? join : [...join, ...first],
    maxMemory: Math.floor(node.maxMemory / processes),
    storage: storage && { ...storage, dir: processDirectory(storage.dir, index) },
  };
}

/** Throws a SettingsError for settings that do not work with several processes. */
export function checkProcesses(process: ProcessSettings, node: ResolvedSettings): void {
  const { processes, http, grpc, redis } = process;
  if (processes === 1) return;
  const reject = (problem: string, remedy: string): never => {
    throw new SettingsError("processes", processes, problem, remedy);
  };
  if (node.overlay !== undefined) {
    reject("cannot be combined with --kademlia", "remove one of them");
  }
  if (node.maxMemory < processes * MAX_MEMORY_MIN) {
    reject("each process needs 16 MiB of the memory budget", "raise --max-memory");
  }
  const isShared = redis.clusterPublished !== undefined;
  const listeners = [
    ["listen", formatAddress(node.listen), processes],
    ["redis-cluster", redis.cluster, isShared ? 1 : processes],
    ["http", http.listen, 1],
    ["grpc", grpc.listen, 1],
    ["redis", redis.listen, 1],
  ] as const;
  const flagOfPort = new Map<number, string>();
  for (const [flag, address, count] of listeners) {
    if (address === undefined) continue;
    const { port: first } = parseAddress(address) as Address;
    if (count > 1 && (first === 0 || first + count - 1 > PORT_MAX)) {
      reject(`--${flag} needs ${count} consecutive ports`, "set it to the first of them");
    }
    for (let port = first; first > 0 && port < first + count; port++) {
      const other = flagOfPort.get(port);
      if (other !== undefined) {
        const remedy =
          "--listen and --redis-cluster use one port per process; leave room after them";
        reject(`--${other} and --${flag} both need port ${port}`, remedy);
      }
      flagOfPort.set(port, flag);
    }
  }
}
