/** From settings to a running process of an overlay. */
import { drawnName, keptName } from "../server/disk/kept-name.ts";
import { Listener } from "../server/transport/listener.ts";
import { advertisedAt } from "../server/lifecycle/made-node.ts";
import { formatAddress } from "../net/tcp/address.ts";
import type { Plant } from "../net/tcp/frame-socket.ts";
import { Turn } from "../net/tcp/turn.ts";
import { WriterPool } from "../net/tcp/writer-pool.ts";
import { type OverlayFact, OverlayHost } from "./overlay-host.ts";
import { GREETING_TIMEOUT_MS } from "./overlay-links.ts";
import { checkOverlay, type OverlaySettings } from "./overlay-settings.ts";

/** For one of the seeds to answer. The others are found meanwhile, or later. */
const MET_WITHIN_MS = 1_000;

/** Rejects with a SettingsError, a DirectoryError, or the system's error when it cannot listen. */
export async function startOverlay(
  given: OverlaySettings,
  onFact?: (fact: OverlayFact) => void,
): Promise<OverlayHost> {
  const { name, seeds, config, dir, door } = checkOverlay(given);
  const kept = dir === undefined ? undefined : keptName(dir);
  const plant: Plant = { turn: new Turn(), pool: new WriterPool() };
  const listener = door && new Listener(plant, GREETING_TIMEOUT_MS);
  try {
    const bound = await listener?.listen(door!.listen);
    const host = new OverlayHost({
      name,
      node: kept?.name ?? drawnName(),
      address: bound === undefined ? "" : formatAddress(advertisedAt(door!, bound.port)),
      seeds,
      config,
      plant,
      listener,
      onFact,
      onEnd: () => kept?.release(),
    });
    await host.start(MET_WITHIN_MS);
    return host;
  } catch (error) {
    kept?.release();
    throw error;
  }
}
