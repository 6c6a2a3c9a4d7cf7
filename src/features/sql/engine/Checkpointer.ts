/** Lets SQLite copy the WAL of a server's file into the main file, and sync both. */
import { closeSync, fsyncSync, openSync } from "node:fs"
import { propertiesOf } from "../../../support/Properties.ts"
import { type DatabaseSync, openPlain } from "../model/Sqlite.ts"

/**
 * The longest time that a checkpoint waits for reads to end. It is short because readers can't see
 * newer commits during a checkpoint.
 */
const busyMs = 20

export class Checkpointer {
  readonly #database: DatabaseSync
  readonly #walPath: string

  constructor({ isInThread, path }: { readonly path: string; readonly isInThread: boolean }) {
    this.#walPath = `${path}-wal`
    this.#database = openPlain(path, { timeout: isInThread ? 0 : busyMs })
    this.#database.exec("pragma synchronous = normal")
  }

  /** Runs a checkpoint. The mode `truncate` also empties the WAL, unless a read still needs it. */
  run(mode: "passive" | "truncate"): void {
    this.#database.exec(`pragma wal_checkpoint(${mode})`)
    if (mode === "passive") return
    // Sync the emptied WAL. Otherwise a power loss could bring back the first frames of the old
    // WAL, without the others.
    const wal = openSync(this.#walPath, "r+")
    try {
      fsyncSync(wal)
    } catch (error) {
      throw Object.assign(propertiesOf(error), { name: "FailedSync" })
    } finally {
      closeSync(wal)
    }
  }

  close(): void {
    this.#database.close()
  }
}
