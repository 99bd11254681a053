/** What a cluster is, told to all its nodes alike. */
import { REPLICAS_MAX } from "../../../core/model/ring/layout.ts";
import {
  PARTITION_COUNT_DEFAULT,
  PARTITION_COUNT_MAX,
  PARTITION_COUNT_MIN,
} from "../../../core/model/ring/slot.ts";
import { STRATEGIES } from "../../../core/model/ring/strategies.ts";
import { TOKENS_PER_NODE_DEFAULT } from "../../../core/model/ring/token-placement.ts";
import { CLUSTER_ID_DEFAULT, REPLICAS_DEFAULT, VIRTUAL_NODES } from "../node-settings.ts";
import { oneOf, text, whole } from "./kind.ts";
import type { Setting } from "./setting.ts";

const PARTITIONS = { min: PARTITION_COUNT_MIN, max: PARTITION_COUNT_MAX };

export const CLUSTER_SETTINGS: readonly Setting[] = [
  {
    name: "clusterId",
    about: "the cluster's name",
    kind: text("a name like shop-production"),
    flag: "--cluster <name>",
    variable: "GRAMME_CLUSTER",
    usual: CLUSTER_ID_DEFAULT,
    isAlike: true,
    later: "never; what is stored belongs to the old name",
  },
  {
    name: "secretFile",
    about: "seals contexts, which can be forged without; or GRAMME_SECRET itself",
    kind: text("a path like /etc/gramme/secret"),
    flag: "--secret-file <path>",
    variable: "GRAMME_SECRET_FILE",
    secretVariable: "GRAMME_SECRET",
    isAlike: true,
  },
  {
    name: "replicas",
    about: "owners of each key",
    kind: whole({ min: 1, max: REPLICAS_MAX }),
    flag: "--replicas <count>",
    variable: "GRAMME_REPLICAS",
    usually: `${REPLICAS_DEFAULT}, or all of fewer nodes`,
    isAlike: true,
    later: "`gramme layout apply --replicas`",
  },
  {
    name: "partitions",
    about: "slices of the ring",
    kind: whole(PARTITIONS, "a power of two"),
    flag: "--partitions <count>",
    variable: "GRAMME_PARTITIONS",
    usual: PARTITION_COUNT_DEFAULT,
    isAlike: true,
    later: "never",
  },
  {
    name: "placement",
    about: "who owns which partition",
    kind: oneOf(STRATEGIES),
    flag: "--placement <name>",
    variable: "GRAMME_PLACEMENT",
    usual: "balanced",
    isAlike: true,
    later: "`gramme layout apply --placement`",
  },
  {
    name: "virtualNodes",
    about: "points of a node, with strategies ring and xor",
    kind: whole(VIRTUAL_NODES),
    flag: "--virtual-nodes <count>",
    variable: "GRAMME_VIRTUAL_NODES",
    usual: TOKENS_PER_NODE_DEFAULT,
    isAlike: true,
    later: "`gramme layout apply --virtual-nodes`",
  },
];
