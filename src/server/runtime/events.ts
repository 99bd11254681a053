/**
 * What a host observes beside its node: its data, connections and their ends. One stream with the
 * facts of the core, so that logs, metrics and tests have one place to listen.
 */
import type { BootReason } from "../../core/cluster/identity/boot.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";

export type StorageEvent = {
  readonly kind: "storage-opened";
  readonly reason: BootReason;
  /** What a clean stop does not leave, in words; empty when nothing. */
  readonly findings: string;
  readonly generation: number;
};

/** What becomes of rows that were put back: see `settle-rows.ts`. */
export type RestoreCheckEvent =
  /** Said when it is not as before. */
  | { readonly kind: "restore-check-waiting"; readonly gcEpoch: number; readonly reason: string }
  | { readonly kind: "restored-data-accepted"; readonly gcEpoch: number }
  | { readonly kind: "restored-data-quarantined"; readonly gcEpoch: number; readonly path: string };

/** Who the members are, as this node goes by it. */
export type ClusterEvent =
  /** Said when it is not as before. */
  | { readonly kind: "join-waiting"; readonly reason: string }
  /** At the start, and whenever the layout is another one. */
  | { readonly kind: "members-updated"; readonly layout: Layout }
  /** It is none any more: the others have all that it had, and have forgotten it. */
  | { readonly kind: "removed"; readonly clusterId: string; readonly epoch: number };

/** The files of its certificate have changed. */
export type CertificateEvent =
  /** New connections use them; `until` is when the certificate expires. */
  | { readonly kind: "certificate-reloaded"; readonly path: string; readonly expiresAt: string }
  /** They cannot be used, and what was read before stays in use. */
  | { readonly kind: "certificate-rejected"; readonly problem: string };

export type TransportEvent =
  | { readonly kind: "listening"; readonly address: string }
  /** A greeting was answered with a refusal, by us or by them; nothing was exchanged. */
  | {
      readonly kind: "connection-rejected";
      readonly by: "us" | "them";
      readonly remote: string;
      readonly code: string;
      readonly message: string;
      /** The generation that an older boot came after, when whoever refuses it says so. */
      readonly knownGeneration?: number;
    }
  /** A connection ended before the two sides had greeted each other. */
  | { readonly kind: "handshake-failed"; readonly remote: string; readonly reason: string }
  /**
   * What came of asking who is at a seed, said when it is not as the last time; the problem is
   * empty when there was none.
   */
  | {
      readonly kind: "seed-probed";
      readonly seed: string;
      readonly found: readonly NodeId[];
      readonly problem: string;
    }
  | { readonly kind: "peer-connection-closed"; readonly peer: NodeId; readonly reason: string }
  /**
   * The first of a row of messages that found no room on their way to a peer; the status counts
   * them all.
   */
  | { readonly kind: "sends-dropped"; readonly peer: NodeId; readonly outboundBytes: number }
  | { readonly kind: "client-closed"; readonly remote: string; readonly reason: string };

export type NodeEvent =
  | CoreEvent
  | StorageEvent
  | RestoreCheckEvent
  | ClusterEvent
  | CertificateEvent
  | TransportEvent;
