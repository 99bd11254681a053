/**
 * Waits until its standard input closes, which happens when the soak run ends in any way, and then
 * removes whatever that run has left. A run that gets SIGKILL cannot do that itself.
 */
import { ChaosCluster } from "../chaos-cluster.ts";

const parent = Number(process.argv[2]);
process.stdin.resume().once("close", () => ChaosCluster.removeStale((pid) => pid === parent));
