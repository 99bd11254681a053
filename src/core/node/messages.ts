/** Every message that nodes exchange: the replication protocol, plus one envelope per subsystem. */
import type { MemberTalk } from "../cluster/membership/messages.ts";
import type { LayoutTalk, LayoutAsk, LayoutTold } from "../cluster/rebalance/messages.ts";
import type { CasTalk } from "../consensus/cas/messages.ts";
import type { ReplicationMessage } from "../protocol/messages.ts";
import type { RepairTalk } from "../replication/anti-entropy/messages.ts";
import type { PurgeTalk } from "../replication/tombstone-gc/messages.ts";

export type Message = ReplicationMessage | MemberTalk | RepairTalk | PurgeTalk | LayoutTalk | CasTalk | LayoutAsk | LayoutTold;
