/** Lets SQLite copy the WAL of a server's file into the main file, and sync both. */
import { DatabaseSync } from "./Sqlite.ts"

/** The longest wait for reads to end. Newer commits are hidden meanwhile. */
const busyMs = 20

export class Checkpointer {
  readonly #database: DatabaseSync

  constructor({ isInThread, path }: { readonly path: string; readonly isInThread: boolean }) {
    this.#database = new DatabaseSync(path, { timeout: isInThread ? 0 : busyMs })
    this.#database.exec("pragma synchronous = normal")
  }

  /** `truncate` also empties the WAL, unless a read needs it. */
  run(mode: "passive" | "truncate"): void {
    this.#database.exec(`pragma wal_checkpoint(${mode})`)
  }

  close(): void {
    this.#database.close()
  }
}
