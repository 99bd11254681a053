/**
 * `npm run test:deploy`: tests the image, the Compose file, the chart and the plain manifests with
 * the `docker`, `kubectl` and `helm` on the PATH. See docs/internals/deployment-testing.md.
 */
import { randomBytes } from "node:crypto";
import { parseArgs } from "node:util";
import { printOutput, run, step } from "./command.ts";
import { testCompose, testDocker } from "./containers.ts";
import { testChart, testManifests, testMemoryLimit, testTls } from "./kubernetes.ts";

const DOCKER_PARTS = ["docker", "compose"];
const PARTS = [...DOCKER_PARTS, "chart", "tls", "memory", "manifests"];

const { values, positionals } = parseArgs({
  options: {
    "allow-uncached-dns": { type: "boolean", default: false },
    "build-image": { type: "string" },
    "run-image": { type: "string" },
    image: { type: "string" },
    "load-command": { type: "string" },
    repository: { type: "string", default: "localhost/gramme" },
  },
  allowPositionals: true,
});
const unknown = positionals.find((part) => !PARTS.includes(part));
if (unknown !== undefined) {
  console.error(`there is no part "${unknown}"; choose from ${PARTS.join(", ")}`);
  process.exit(2);
}
const parts = PARTS.filter((part) => positionals.length === 0 || positionals.includes(part));

// Every run has its own names, so that it neither disturbs another run nor uses a stale image.
const id = randomBytes(4).toString("hex");
const name = `gramme-test-${id}`;
const { repository, "load-command": loadCommand } = values;
const [tag, nextTag] = [`${id}-1`, `${id}-2`];
const [image, nextImage] = [`${repository}:${tag}`, `${repository}:${nextTag}`];
const bases = {
  ...(values["build-image"] !== undefined && { BUILD_IMAGE: values["build-image"] }),
  ...(values["run-image"] !== undefined && { RUN_IMAGE: values["run-image"] }),
};

if (values.image !== undefined && Object.keys(bases).length > 0) {
  console.error("--image tests an existing image, so remove --build-image and --run-image");
  process.exit(2);
}

const TESTS: Readonly<Record<string, () => Promise<void>>> = {
  docker: () => testDocker(name, image),
  compose: () => testCompose(name, `${repository}:${id}-compose`, bases, values.image),
  chart: () =>
    testChart(`${name}-chart`, { repository, tag }, nextTag, values["allow-uncached-dns"]),
  tls: () => testTls(`${name}-tls`, { repository, tag }),
  memory: () => testMemoryLimit(`${name}-memory`, { repository, tag }),
  manifests: () => testManifests(`${name}-manifests`, { repository, tag }),
};

const usesKubernetes = parts.some((part) => !DOCKER_PARTS.includes(part));
if (usesKubernetes) {
  console.log(`Kubernetes context: ${await run("kubectl", ["config", "current-context"])}`);
}
await step("prepare the images", async () => {
  if (values.image === undefined) {
    const args = Object.entries(bases).map(([key, value]) => `--build-arg=${key}=${value}`);
    await run("docker", ["build", "--file=deploy/Dockerfile", `--tag=${image}`, ...args, "."]);
  } else {
    await run("docker", ["tag", values.image, image]);
  }
  const input = `FROM ${image}\nLABEL org.opencontainers.image.revision=${nextTag}\n`;
  await run("docker", ["build", `--tag=${nextImage}`, "-"], { input });
});

const failed: string[] = [];
try {
  if (usesKubernetes && loadCommand !== undefined) {
    await step("load the images", async () => {
      for (const each of [image, nextImage]) {
        await run("sh", ["-c", `${loadCommand} "$1"`, "sh", each]);
      }
    });
  }
  for (const part of parts) {
    console.log(`\n== ${part}`);
    await TESTS[part]!().catch((error: unknown) => {
      failed.push(part);
      console.error(`FAIL ${part}:`, error);
    });
  }
} finally {
  // The untagged layers stay, so that the next build can use them as its cache.
  await printOutput(run("docker", ["image", "rm", "--no-prune", nextImage, image]));
}
for (const part of failed) console.log(`failed: ${part}`);
console.log(`${parts.length - failed.length} passed, ${failed.length} failed`);
if (failed.length > 0) process.exitCode = 1;
