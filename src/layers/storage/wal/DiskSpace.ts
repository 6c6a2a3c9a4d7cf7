/**
 * Tracks whether the disk has room for the log, and reports in the server's log output when the
 * disk becomes full or has room again.
 *
 * Room can be missing for two things (`Part`): for the file of the next segment, and for a write
 * into an existing file. The second happens on copy-on-write file systems such as btrfs.
 */
import * as Effect from "effect/Effect"
import type { StorageError } from "../../../services/Storage.ts"

/** Retries an operation until the disk has room for it. */
export type WhileFull = <A>(attempt: Effect.Effect<A, StorageError>) => Effect.Effect<A, StorageError>

type Part = "NextSegment" | "Write"

export class DiskSpace {
  readonly #directory: string
  readonly #missing = new Set<Part>()

  constructor(directory: string) {
    this.#directory = directory
  }

  get hasRoom(): boolean {
    return this.#missing.size === 0
  }

  /**
   * Returns true if `missing` was called for `part`, and neither `found` nor `forget` since then.
   */
  isMissing(part: Part): boolean {
    return this.#missing.has(part)
  }

  missing(part: Part, { message }: StorageError): Effect.Effect<void> {
    return Effect.suspend(() => {
      const isNews = this.hasRoom
      this.#missing.add(part)
      if (!isNews) return Effect.void
      const text =
        "the disk is full: this server takes no writes from clients, and stores nothing more once the present file of the log is full; "
        + "it goes on by itself when there is room"
      return Effect.annotateLogs(Effect.logError(text), { directory: this.#directory, problem: message })
    })
  }

  found(part: Part): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (!this.#missing.delete(part) || !this.hasRoom) return Effect.void
      return Effect.annotateLogs(Effect.logInfo("the disk has room again"), { directory: this.#directory })
    })
  }

  /**
   * Stops reporting `part` as short of room, because creating it failed for another reason. The
   * next caller that needs the part gets that error.
   */
  forget(part: Part): void {
    this.#missing.delete(part)
  }
}
