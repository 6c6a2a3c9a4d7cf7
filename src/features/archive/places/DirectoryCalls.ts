/**
 * Runs the system calls on an archive's directory, which may be on a network share that hangs.
 *
 * A system call can't be interrupted, and blocks one of Node's four I/O threads, which the
 * write-ahead log needs too. So only one call runs at a time, and its caller can stop waiting while
 * the call goes on.
 */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Semaphore from "effect/Semaphore"
import type { StorageError } from "../../../services/Storage.ts"
import { duration } from "../../../services/text/Wording.ts"
import type { ArchiveError } from "../Archive.ts"
import * as Objects from "../Objects.ts"

export interface DirectoryCalls {
  /**
   * Runs `call` once earlier calls have ended. If the caller is interrupted while it waits for
   * them, `call` never starts.
   */
  readonly run: <A>(call: Effect.Effect<A, StorageError>) => Effect.Effect<A, ArchiveError>
  /**
   * Runs `call` once the current call has ended, however long that takes. The caller waits for at
   * most `cleanUpMsMax`, and `call` then stays pending in the background.
   */
  readonly cleanUp: (call: Effect.Effect<void, StorageError>) => Effect.Effect<void>
}

const answerMsMax = 60_000

/** The longest time that a stopping server waits for a cleanup in the directory. */
const cleanUpMsMax = 2000

/**
 * One lock for each directory. Several servers in one process share its I/O threads, so together
 * they may have only one call in progress on a directory.
 */
const turns = new Map<string, Semaphore.Semaphore>()

export const make = (directory: string): DirectoryCalls => {
  const turn = turns.get(directory) ?? Semaphore.makeUnsafe(1)
  turns.set(directory, turn)
  const start = <A>(call: Effect.Effect<A, StorageError>): Effect.Effect<Fiber.Fiber<A, StorageError>> =>
    Effect.forkDetach(turn.withPermit(Effect.uninterruptible(call)))
  const silent = `${directory} has not answered for ${duration(answerMsMax)}. Check its disk or its mount`
  return {
    run: (call) =>
      Effect.acquireUseRelease(
        start(call),
        (fiber) =>
          Effect.timeoutOrElse(Effect.mapError(Fiber.join(fiber), ({ message }) => Objects.failed(message)), {
            duration: answerMsMax,
            orElse: () => Effect.fail(Objects.failed(silent))
          }),
        (fiber) => Effect.sync(() => fiber.interruptUnsafe())
      ),
    cleanUp: (call) =>
      Effect.flatMap(start(call), (fiber) => Effect.asVoid(Effect.timeoutOption(Fiber.await(fiber), cleanUpMsMax)))
  }
}
