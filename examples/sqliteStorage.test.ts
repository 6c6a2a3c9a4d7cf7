import { it } from "@effect/vitest"
import { Effect } from "effect"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { StorageContract } from "titan-raft/testing"
import * as SqliteStorage from "./sqliteStorage.ts"

const newDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "storage-"))),
  (directory) => Effect.sync(() => rmSync(directory, { recursive: true }))
)

const checks = StorageContract.checks((owner) =>
  Effect.map(newDirectory, (directory) => SqliteStorage.layer(join(directory, "raft.db"), owner))
)

for (const { name, run } of checks) it.live(name, () => run, 30_000)
