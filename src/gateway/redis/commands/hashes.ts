/** The commands that read a hash in pages. */
import { type DataCommand, readCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { firstName, parseSampleCount } from "./support/picking.ts";
import { nameElements, pagedReply, pairElements } from "./support/paged-reply.ts";
import type { RespReply } from "../../../core/commands/reply.ts";
import type { DataSession } from "../session/data-session.ts";
import type { Task } from "../tasks/task.ts";
import { PartPages } from "./support/part-pages.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";

export const HASH_TASKS: readonly DataCommand[] = [
  readCommand("hgetall", 2, "Returns all fields and values.", (session, args) => {
    const pages = new PartPages(session, args[1]!, "hash").all();
    return pagedReply(session, "map", pages, ([name, value]) => [binaryToBytes(name), value]);
  }),
  readCommand("hkeys", 2, "Returns all field names.", (session, args) => {
    return pagedReply(
      session,
      "array",
      new PartPages(session, args[1]!, "hash").all(),
      nameElements,
    );
  }),
  readCommand("hvals", 2, "Returns all field values.", (session, args) => {
    return pagedReply(
      session,
      "array",
      new PartPages(session, args[1]!, "hash").all(),
      ([, value]) => [value],
    );
  }),
  readCommand("hrandfield", -2, "Returns random fields.", randomFields),
];

function randomFields(session: DataSession, args: CommandArgs): Task<RespReply> {
  const pages = new PartPages(session, args[1]!, "hash");
  if (args.length === 2) return firstName(pages.random(1));
  const count = parseSampleCount(args, "WITHVALUES");
  const hasValues = args.length === 4;
  return pagedReply(session, "array", pages.random(count), ([name, value]) => {
    return hasValues ? pairElements(session, [binaryToBytes(name), value]) : [binaryToBytes(name)];
  });
}
