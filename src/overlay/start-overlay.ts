/** Starts an overlay process from its settings. */
import { OverlayStorage, randomOverlayNodeId } from "../server/disk/overlay-storage.ts";
import { NodeListener } from "../server/transport/listener.ts";
import { resolveAdvertise } from "../server/lifecycle/create-node.ts";
import { formatAddress } from "../net/tcp/address.ts";
import type { SocketEnv } from "../net/tcp/frame-socket.ts";
import { throwLater } from "../net/tcp/throw-later.ts";
import { Tick } from "../net/tcp/tick.ts";
import { WriterPool } from "../net/tcp/writer-pool.ts";
import { type OverlayEvent, OverlayHost } from "./overlay-host.ts";
import { HANDSHAKE_TIMEOUT_MS } from "./overlay-transport.ts";
import { resolveOverlaySettings, type OverlaySettings } from "./overlay-settings.ts";

/** How long startup waits for a seed to respond. Discovery continues in the background. */
const FIRST_CONTACT_TIMEOUT_MS = 1_000;

/**
 * Rejects with a SettingsError, a DirectoryError, a MissingPackageError, or the system error if it
 * cannot listen. `onFatal` receives the error that stops the node, which is otherwise uncaught.
 */
export async function startOverlay(
  settings: OverlaySettings,
  onEvent?: (event: OverlayEvent) => void,
  onFatal: (error: unknown) => void = throwLater,
): Promise<OverlayHost> {
  const { name, seeds, config, storage: stored, endpoint } = resolveOverlaySettings(settings);
  const storage = stored && (await OverlayStorage.open(stored, name));
  const socketEnv: SocketEnv = { tick: new Tick(), pool: new WriterPool() };
  const listener = endpoint && new NodeListener(socketEnv, HANDSHAKE_TIMEOUT_MS);
  try {
    const bound = await listener?.listen(endpoint!.listen);
    const host = new OverlayHost({
      name,
      node: storage?.node ?? randomOverlayNodeId(),
      address: bound === undefined ? "" : formatAddress(resolveAdvertise(endpoint!, bound.port)),
      seeds,
      config,
      socketEnv,
      listener,
      onEvent,
      storage,
      onFatal,
    });
    await host.start(FIRST_CONTACT_TIMEOUT_MS);
    return host;
  } catch (error) {
    await listener?.stop();
    await storage?.close();
    throw error;
  }
}
