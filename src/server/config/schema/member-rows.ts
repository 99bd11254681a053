/**
 * Who a node is, where it is, and whom it asks. Flags of `gramme start` alone: `gramme dev` says
 * all of this by itself.
 */
import { LAYOUT_NODES_MAX, WEIGHT_MAX } from "../../../core/model/ring/layout.ts";
import { PORT_DEFAULT } from "../seed.ts";
import { parseAddress } from "../../../net/tcp/address.ts";
import { listOf, text, whole, YES } from "./kind.ts";
import { parseMember } from "./member-word.ts";
import type { Setting } from "./setting.ts";

const HOST_PORT = text("host:port, like db1:7400");
const SEEDS = listOf("a list like db1, db2:7400, srv:_gramme._tcp.example.com", (word) => word);
const MEMBERS = listOf("a list of members like n1, n2=db2:7400, n3=db3:7400@rack-a*2", parseMember);
const PLACES = listOf("a list like db1:7500, db2:7500", (word) => {
  const address = parseAddress(word);
  return "problem" in address || address.port === 0 ? undefined : word;
});

export const MEMBER_SETTINGS: readonly Setting[] = [
  {
    name: "id",
    about: "the node's name in its cluster; it must be given",
    kind: text("a name like n1 or db-7.example.com"),
    flag: "--id <name>",
    variable: "GRAMME_ID",
    later: "never; another name is another node",
  },
  {
    name: "listen",
    about: "where to listen for nodes and clients",
    kind: HOST_PORT,
    flag: "--listen <host:port>",
    variable: "GRAMME_LISTEN",
    usual: `127.0.0.1:${PORT_DEFAULT}`,
  },
  {
    name: "advertise",
    about: "how others reach it",
    kind: HOST_PORT,
    flag: "--advertise <host:port>",
    variable: "GRAMME_ADVERTISE",
    usually: "as in the peers or where it listens",
  },
  {
    name: "peers",
    about: "the members at the beginning, by id alone where seeds find them",
    kind: MEMBERS,
    flag: "--peers <id=host:port,...>",
    variable: "GRAMME_PEERS",
    usually: "a cluster of one",
    isAlike: true,
    later: "`gramme layout apply --add`, `--remove`",
  },
  {
    name: "seeds",
    about: "where to ask for members, also srv:_gramme._tcp.NAME",
    kind: SEEDS,
    flag: "--seeds <host:port,...>",
    variable: "GRAMME_SEEDS",
  },
  {
    name: "join",
    about: "members of a cluster that is there already",
    kind: SEEDS,
    flag: "--join <host:port,...>",
    variable: "GRAMME_JOIN",
  },
  {
    name: "autoJoin",
    about: "with join: ask to be added, and wait for no operator",
    kind: YES,
    flag: "--auto-join",
    variable: "GRAMME_AUTO_JOIN",
    usual: false,
  },
  {
    name: "bootstrapExpect",
    about: "nodes that found the cluster, when all are started alike",
    kind: whole({ min: 1, max: LAYOUT_NODES_MAX }),
    flag: "--bootstrap-expect <count>",
    variable: "GRAMME_BOOTSTRAP_EXPECT",
    isAlike: true,
    later: "never; it counts at the beginning",
  },
  {
    name: "storage.dir",
    about: "where its rows are kept",
    kind: text("a path like /var/lib/gramme"),
    flag: "--data-dir <path>",
    variable: "GRAMME_DATA_DIR",
    usually: "in memory alone",
  },
  {
    name: "zone",
    about: "what fails together with it",
    kind: text("a name like rack-4"),
    flag: "--zone <name>",
    variable: "GRAMME_ZONE",
    later: "`gramme layout apply --zone`",
  },
  {
    name: "weight",
    about: "its capacity beside the others'",
    kind: whole({ min: 1, max: WEIGHT_MAX }),
    flag: "--weight <number>",
    variable: "GRAMME_WEIGHT",
    usual: 1,
    later: "`gramme layout apply --weight`",
  },
  {
    name: "overlay",
    about: "nodes of an overlay, to which it tells who owns what",
    kind: PLACES,
    flag: "--overlay <host:port,...>",
    variable: "GRAMME_OVERLAY",
  },
];
