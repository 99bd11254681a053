/** The groups in which the help lists the flags of a node's settings. */
import type { FlagGroup } from "../shared/help.ts";

export const SETTING_FLAG_GROUPS: readonly FlagGroup[] = [
  {
    heading: "Node",
    common: "--id --listen --advertise --workers",
    rare: "--zone --region --weight",
  },
  {
    heading: "Membership",
    common: "--peers --seeds --join --kademlia",
    rare:
      "--auto-join --bootstrap-expect --skip-membership-check " +
      "--replace-after --statefulset --service-account-dir",
  },
  {
    heading: "Storage",
    common: "--data-dir --engine --max-memory",
    rare: "--sync --restored --trust-restored-data --discard-restored-data",
  },
  {
    heading: "Security",
    common: "--allow-insecure --tls-ca --tls-cert --tls-key --tokens",
    rare: "--tls-clients --tls-optional --secret-file",
  },
  {
    heading: "Cluster-wide settings",
    common: "--cluster --replicas",
    rare: "--region-replicas --partitions --placement --virtual-nodes --r --w --sloppy-quorums",
  },
  {
    heading: "Gateways",
    common: "--http --grpc --redis",
    rare:
      "--http-allow-anonymous --http-cors-origins --grpc-allow-anonymous --redis-allow-anonymous " +
      "--redis-cluster --redis-cluster-published",
  },
  { heading: "Logging and shutdown", rare: "--log --log-slow --shutdown-delay --shutdown-timeout" },
];
