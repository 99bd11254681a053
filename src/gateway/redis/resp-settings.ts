/** Where Redis clients are served, and who may come in: a token is said as the password. */
import {
  checkedDoor,
  type DoorOptions,
  type DoorRules,
  type DoorSettings,
} from "../backend/door-settings.ts";

export interface RespSettings extends DoorSettings {
  /** For clients that know slots: each member shows its own part of the keys, in database 0. */
  readonly isCluster?: boolean;
}

export interface RespRules extends DoorRules {
  readonly isCluster: boolean;
}

/** Throws a SettingsError for what cannot be. */
export function checkedResp(
  { isCluster = false, ...door }: RespSettings,
  options: DoorOptions<object> = {},
): RespRules {
  return { ...checkedDoor("redis", door, options), isCluster };
}
