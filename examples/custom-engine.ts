/** Opens a store on the engine in file-engine.ts. See docs/how-to/write-a-storage-engine.md. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { open } from "gramme";
import { fileEngine } from "./file-engine.ts";

const dataDir = await mkdtemp(join(tmpdir(), "gramme-example-"));

const first = await open({ dataDir, engine: fileEngine });
await first.put("tea", "green");
await first.close();

const second = await open({ dataDir, engine: fileEngine });
console.log(await second.scan().toArray());
const [status] = await second.status();
console.log(status?.storage?.engine);
await second.close();

await rm(dataDir, { recursive: true });
