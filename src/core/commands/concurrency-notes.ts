/** The descriptions of concurrent writes that commands of several data types share. */

export const DECIDED = "Decided by the key's coordinator. A failure can produce two coordinators.";
export const WHOLE_VALUE =
  "Decided by the key's coordinator. If there were two, the newer whole value wins.";
export const ADDED: string =
  "All increments count. Replies are unique only while the key has one coordinator, so " +
  "do not use them as IDs.";
