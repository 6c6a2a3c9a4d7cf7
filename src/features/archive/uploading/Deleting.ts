/**
 * Deletes objects from the archive, and backs off if the archive refuses. It may refuse because of
 * a retention lock, or because the access key has no permission to delete. A refusal only makes the
 * archive larger, so it doesn't count as a failure.
 */
import * as Effect from "effect/Effect"
import * as Backoff from "../../../services/time/Backoff.ts"
import type { Archive, Listed } from "../Archive.ts"
import { deletePauses } from "../Limits.ts"

export class Deleting {
  readonly #archive: Archive["Service"]
  readonly #now: () => number
  readonly #subject: string
  #refusals = 0
  #retryMs = -Infinity

  /**
   * `now` returns monotonic milliseconds. `subject` names the objects in the log message about a
   * refused deletion, which begins "the archive keeps …".
   */
  constructor(archive: Archive["Service"], now: () => number, subject: string) {
    this.#archive = archive
    this.#now = now
    this.#subject = subject
  }

  get isPaused(): boolean {
    return this.#now() < this.#retryMs
  }

  /** Deletes the objects. If a deletion fails, it stops, sets `isPaused` and returns false. */
  readonly removeAll = (objects: ReadonlyArray<Listed>): Effect.Effect<boolean> =>
    Effect.matchEffect(Effect.forEach(objects, ({ name }) => this.#archive.remove(name), { concurrency: 4 }), {
      onFailure: ({ message }) => Effect.as(this.#pause(message), false),
      onSuccess: () => {
        if (objects.length > 0) this.#refusals = 0
        return Effect.succeed(true)
      }
    })

  #pause(reason: string): Effect.Effect<void> {
    this.#retryMs = this.#now() + Backoff.pauseMs(deletePauses, this.#refusals++)
    return this.#refusals > 1 ? Effect.void : Effect.logWarning(
      `the archive keeps ${this.#subject} until this server can delete them. Uploads go on. ` +
        "This is normal with a retention lock, or with a key that may not delete"
    ).pipe(Effect.annotateLogs({ reason }))
  }
}
