/**
 * Parses and validates the members listed in a node's settings. Each member needs a unique id, and
 * either a unique address or seeds through which it can be discovered.
 */
import * as v from "valibot";
import { WEIGHT_MAX } from "../../core/model/ring/layout.ts";
import { checkNodeName, type NodeId } from "../../core/model/node-id.ts";
import { membersOf, type NodeSpec } from "../../core/model/ring/node-layout.ts";
import { locationOf, REGION_PATTERN } from "../../core/model/ring/regions.ts";
import { PROCESSES_MAX } from "../../core/model/ring/processes.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { section, validate } from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import {
  ADDRESS,
  checkedText,
  integer,
  REMOTE_ADDRESS,
  type SettingSchema,
  text,
} from "./value-schemas.ts";

/** One member of a cluster, as listed in `peers`. */
export interface MemberSettings {
  /** Name of the member, unique in its cluster. Required. */
  readonly id: string;
  /** The member's address as `host:port`. Default: discovered through the seeds. */
  readonly address?: string;
  /** Capacity relative to the other members. Default: 1. */
  readonly weight?: number;
  /** Failure domain, such as a rack or an availability zone. Default: none. */
  readonly zone?: string;
  /** Region, such as a data center. Set it on all members or none. Default: none. */
  readonly region?: string;
  /** The member's `--processes`. Set it on all members or none. Default: that of this node. */
  readonly processes?: number;
}

export const NODE_ID: SettingSchema<string> = checkedText(
  "a name like n1 or db-7.example.com",
  checkNodeName,
);
export const WEIGHT: SettingSchema<number> = integer(1, WEIGHT_MAX);
export const PROCESSES: SettingSchema<number> = integer(1, PROCESSES_MAX);
export const ZONE: SettingSchema<string> = text(
  "a name like rack-4, with up to 64 characters of A-Z a-z 0-9 . _ -",
  /^[A-Za-z0-9._-]{0,64}$/,
);
export const REGION: SettingSchema<string> = text(
  "a name like eu-west, with up to 64 characters of A-Z a-z 0-9 . _ -",
  REGION_PATTERN,
);

const MEMBER_OBJECT = section<MemberSettings>({
  id: NODE_ID,
  address: v.optional(REMOTE_ADDRESS),
  weight: v.optional(WEIGHT),
  zone: v.optional(ZONE),
  region: v.optional(REGION),
  processes: v.optional(PROCESSES),
});

/** A member as an object, or in the short form that `parseMember` reads. */
export const MEMBER: SettingSchema<MemberSettings> = v.union(
  [
    MEMBER_OBJECT,
    v.pipe(
      v.string(),
      v.transform((word): unknown => parseMember(word)),
      MEMBER_OBJECT,
    ),
  ],
  "must be a member like n1, n2=db2:7400 or n3=db3:7400@rack-a*2",
);

interface AddressSettings {
  readonly id: string;
  readonly listen: string;
  readonly advertise?: string;
  readonly peers: readonly MemberSettings[];
  readonly seeds: readonly string[];
}

/** Returns the members sorted by id, so that their order in the settings does not matter. */
export function validateMembers(
  self: MemberSettings,
  peers: readonly MemberSettings[],
  seeds: readonly string[],
): readonly NodeSpec[] {
  checkProcessesListed(peers);
  const members = new Map<string, NodeSpec>([[self.id, toLayoutNode(self)]]);
  for (const [index, peer] of peers.entries()) {
    const path = `peers[${index}].`;
    const { processes = 1 } = self;
    if (peer.id === self.id) {
      if ((peer.processes ?? processes) === processes) continue;
      const problem = `this node has --processes ${processes}`;
      throw new SettingsError(
        `${path}processes`,
        peer.processes,
        problem,
        "use the same number in both",
      );
    }
    const member = toLayoutNode({ processes, ...peer });
    if (member.address === "" && seeds.length === 0) {
      const problem = `there are no seeds through which to discover ${member.id}`;
      throw new SettingsError(`${path}address`, "", problem, "set its address, or set seeds");
    }
    if (members.has(member.id)) {
      throw new SettingsError(
        `${path}id`,
        peer.id,
        "two members have this id",
        "give each member its own id",
      );
    }
    const addresses = membersOf(member).map(({ address }) => address);
    for (const { id, address } of [...members.values()].flatMap(membersOf)) {
      if (address === "" || !addresses.includes(address)) continue;
      const problem = `${id} has the same address`;
      throw new SettingsError(
        `${path}address`,
        address,
        problem,
        "give each member its own address",
      );
    }
    members.set(member.id, member);
  }
  return [...members.values()].sort((one, other) => (one.id < other.id ? -1 : 1));
}

/** The default is the local number, so a partial list would give each node a different layout. */
function checkProcessesListed(peers: readonly MemberSettings[]): void {
  const listed = peers.find(({ processes }) => processes !== undefined);
  const index = peers.findIndex(({ processes }) => processes === undefined);
  if (listed === undefined || index < 0) return;
  const peer = peers[index]!;
  throw new SettingsError(
    `peers[${index}]`,
    formatMember(peer),
    `it has no number of processes, but ${listed.id} has one`,
    `set the number on every member, as in ${formatMember({ ...peer, processes: 1 })}`,
  );
}

/**
 * Returns the address that this node advertises: `advertise` if set, else its own entry in `peers`,
 * else `listen`.
 */
export function advertisedAddress({
  id,
  listen,
  advertise,
  peers,
  seeds,
}: AddressSettings): Address {
  const listed = peers.find((peer) => peer.id === id)?.address;
  if (advertise !== undefined && listed !== undefined && advertise !== listed) {
    const problem = `peers lists ${listed} as the address of this node`;
    throw new SettingsError("advertise", advertise, problem, "use the same address in both");
  }
  const field = advertise !== undefined ? "advertise" : listed !== undefined ? "peers" : "listen";
  const input = advertise ?? listed ?? listen;
  const address = validateAddress(field, input);
  // Port 0 works only if no peer needs the port in advance: the node is alone or uses seeds.
  const isAlone = peers.every((peer) => peer.id === id);
  const isPortDeferred = field === "listen" && (isAlone || seeds.length > 0);
  if (address.port === 0 && !isPortDeferred) {
    throw new SettingsError(
      field,
      input,
      "other nodes cannot connect to port 0",
      "choose a fixed port from 1 to 65535",
    );
  }
  if (address.host === "0.0.0.0" || address.host === "::") {
    const problem = "other nodes cannot connect to a wildcard address";
    const setting = field === "peers" ? "this node's address in peers" : "advertise";
    throw new SettingsError(
      field,
      input,
      problem,
      `set ${setting} to a name or IP of this machine`,
    );
  }
  return address;
}

export function validateAddress(field: string, input: string): Address {
  return parseAddress(validate(ADDRESS, input, field)) as Address;
}

/** `path` is the prefix of the keys in errors, for example `members[0].`. */
export function validateMember(path: string, member: MemberSettings): NodeSpec {
  return toLayoutNode(validate(MEMBER_OBJECT, member, path.replace(/\.$/, "")));
}

/**
 * Parses `n1=10.0.0.1:7400/4@rack-a*2`: an id, then an optional address, number of processes, zone
 * and weight. A region comes before the zone, as in `@eu/rack-a`, or alone, as in `@eu/`. Returns
 * undefined if the text has another form.
 */
export function parseMember(word: string): MemberSettings | undefined {
  const match = /^([^=@*:]+?)(?:=([^@*]+?))?(?:\/([0-9]+))?(?:@([^*]+))?(?:\*(-?[0-9]+))?$/.exec(
    word.trim(),
  );
  if (match === null) return undefined;
  const [, id = "", address, processes, location, weight] = match;
  const [, region, zone] = location === undefined ? [] : /^(?:([^/]*)\/)?(.+)?$/s.exec(location)!;
  return {
    id,
    ...(address !== undefined && { address }),
    ...(processes !== undefined && { processes: Number(processes) }),
    ...(zone !== undefined && { zone }),
    ...(region !== undefined && { region }),
    ...(weight !== undefined && { weight: Number(weight) }),
  };
}

export function formatMember(member: MemberSettings): string {
  const { id, address, weight, processes } = member;
  const location = locationOf(member);
  const at = (address ? `=${address}` : "") + (processes ? `/${processes}` : "");
  return `${id}${at}${location && `@${location}`}${weight === undefined ? "" : `*${weight}`}`;
}

/** Like `formatMember`, but omits the default weight. */
export function formatNode({ weight, ...node }: NodeSpec): string {
  return formatMember({ ...(node as MemberSettings), ...(weight !== 1 && { weight }) });
}

function toLayoutNode(member: MemberSettings): NodeSpec {
  const { id, address, weight = 1, zone = "", region, processes = 1 } = member;
  const canonical = address === undefined ? "" : formatAddress(parseAddress(address) as Address);
  const optional = { ...(region !== undefined && { region }), ...(processes > 1 && { processes }) };
  return { id: id as NodeId, address: canonical, weight, zone, ...optional };
}
