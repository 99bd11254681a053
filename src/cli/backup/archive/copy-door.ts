/** The way of backups and restores to the nodes: `RemoteClient`. */
import type { Door } from "../../../client/request/door.ts";
import type { RowDoor } from "../../../client/scan/row-door.ts";

export interface CopyDoor extends Door, RowDoor {}
