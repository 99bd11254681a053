/** Tests the image and the Compose file from the host, through published ports only. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { gramme, printOutput, run, step } from "./command.ts";

/** Returns the `host:port` at which a port of one container is published. */
type PublishedAddress = (port: number) => Promise<string>;

const HEALTHY_WITHIN_MS = 120_000;
const NODES = ["gramme-0", "gramme-1", "gramme-2"];
const CLIENTS = ["cli", "curl"];

export async function testDocker(name: string, image: string): Promise<void> {
  const docker = (...args: string[]): Promise<string> => run("docker", args);
  const inspect = (field: string): Promise<string> => {
    return docker("container", "inspect", `--format={{${field}}}`, name);
  };
  const address: PublishedAddress = (port) => docker("port", name, `${port}/tcp`);
  const untilHealthy = (): Promise<void> => {
    const check = async (): Promise<void> => {
      assert.equal(await inspect(".State.Health.Status"), "healthy");
    };
    return eventually("the container is healthy", check, HEALTHY_WITHIN_MS, 1_000);
  };
  try {
    await step("run without arguments, root or a writable root file system", async () => {
      const ports = [7400, 7480, 6379].map((port) => `--publish=127.0.0.1::${port}`);
      const sandbox = ["--read-only", "--cap-drop=ALL"];
      await docker("run", "--detach", `--name=${name}`, ...sandbox, ...ports, image);
      await untilHealthy();
      assert.equal(await docker("exec", name, "id", "-u"), "1000");
      await docker("exec", name, "sh", "-c", "test -f /var/lib/gramme/rocksdb/CURRENT");
    });
    await step("serve the CLI, curl and redis-cli", async () => {
      await writeKeys(address, "single");
      await checkKeys(address, "single");
      await checkStatus(address, 1);
    });
    await step("reject a second container on the same volume", async () => {
      await run("docker", ["run", "--rm", `--volumes-from=${name}`, image], { exitCode: 5 });
    });
    await step("stop cleanly and keep the data", async () => {
      await docker("stop", "-t", "30", name);
      assert.equal(await inspect(".State.ExitCode"), "0");
      await docker("start", name);
      await untilHealthy();
      await checkKeys(address, "single");
    });
  } catch (error) {
    await printOutput(run("sh", ["-c", 'docker logs --tail 50 "$1" 2>&1', "sh", name]));
    throw error;
  } finally {
    await printOutput(docker("rm", "--force", "--volumes", name));
  }
}

/** Compose builds `image` itself, as it does for a user, unless there is an `existingImage`. */
export async function testCompose(
  project: string,
  image: string,
  bases: Readonly<Record<string, string>>,
  existingImage: string | undefined,
): Promise<void> {
  const files = ["--file=deploy/compose.yaml", "--file=test/long/deploy/fixtures/compose.yaml"];
  const compose = (...args: string[]): Promise<string> => {
    const env = { ...bases, IMAGE: image };
    return run("docker", ["compose", `--project-name=${project}`, ...files, ...args], { env });
  };
  const up = ["up", "--wait", ...(existingImage === undefined ? [] : ["--no-build"])];
  const addressOf = (node: string): PublishedAddress => {
    return (port) => compose("port", node, `${port}`);
  };
  const checkAllNodes = async (): Promise<void> => {
    for (const [index, node] of NODES.entries()) {
      await checkKeys(addressOf(node), NODES[(index + 1) % NODES.length]!);
      await checkStatus(addressOf(node), NODES.length);
    }
  };
  try {
    await step("start three healthy nodes", async () => {
      if (existingImage !== undefined) await run("docker", ["tag", existingImage, image]);
      await compose(...up);
      const health = await compose("ps", "--format={{.Health}}");
      assert.deepEqual(health.split("\n"), ["healthy", "healthy", "healthy"]);
    });
    await step("serve the CLI, curl and redis-cli on every node", async () => {
      for (const node of NODES) await writeKeys(addressOf(node), node);
      await checkAllNodes();
    });
    await step("keep the data across down and up", async () => {
      await compose("down");
      await compose(...up);
      await checkAllNodes();
    });
  } catch (error) {
    await printOutput(compose("logs", "--tail=50"));
    throw error;
  } finally {
    await printOutput(compose("down", "--volumes"));
    await printOutput(run("docker", ["image", "rm", "--no-prune", image]));
  }
}

async function clientsOf(address: PublishedAddress): Promise<{
  readonly cli: (...args: string[]) => Promise<string>;
  readonly curl: (key: string, ...args: string[]) => Promise<string>;
  readonly redis: (...args: string[]) => Promise<string>;
}> {
  const [native, http, redis] = await Promise.all([address(7400), address(7480), address(6379)]);
  return {
    cli: (...args) => gramme([...args, `--node=${native}`, "--timeout=10s"]),
    curl: (key, ...args) => {
      return run("curl", ["-fsS", "--noproxy", "*", ...args, `${http}/v1/kv/default/${key}`]);
    },
    redis: (...args) => run("redis-cli", ["-u", `redis://${redis}`, ...args]),
  };
}

/** Writes one key with each client. Its value is the name of that client. */
async function writeKeys(address: PublishedAddress, prefix: string): Promise<void> {
  const { cli, curl, redis } = await clientsOf(address);
  await cli("put", `${prefix}-cli`, "cli");
  await curl(`${prefix}-curl`, "-X", "PUT", "--data-binary", "curl");
  assert.equal(await redis("set", `${prefix}-redis-cli`, "redis-cli"), "OK");
}

/** Reads each of those keys with two clients. */
async function checkKeys(address: PublishedAddress, prefix: string): Promise<void> {
  const { cli, curl, redis } = await clientsOf(address);
  for (const value of CLIENTS) {
    const key = `${prefix}-${value}`;
    const results = [await cli("get", key), await curl(key)];
    assert.deepEqual(results, [value, value], key);
  }
  const key = `${prefix}-redis-cli`;
  assert.equal(await redis("get", key), "redis-cli");
  assert.equal(await cli("get", key, "--bucket=db0"), "redis-cli");
  const scanned = await cli("scan", "--keys", `--prefix=${prefix}-`);
  assert.deepEqual(
    scanned.split("\n").sort(),
    CLIENTS.map((client) => `${prefix}-${client}`),
  );
}

async function checkStatus(address: PublishedAddress, count: number): Promise<void> {
  const { cli } = await clientsOf(address);
  assert.match(await cli("status"), new RegExp(`\\b${count} of ${count} nodes? up`));
}
