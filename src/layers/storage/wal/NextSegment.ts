/**
 * Prepares the file of the next segment. It is filled with zeros in the background once the current
 * segment is half full. The switch to the next segment then syncs only a header and a directory
 * instead of a whole file, and a full disk is detected while the log still has room.
 *
 * On a full disk, creating the file is retried until it succeeds. That is safe because the new file
 * holds no acknowledged data yet, and a failed attempt deletes its incomplete file. `Writer.ts`
 * describes the handling of a failed write into a segment.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import type * as Scope from "effect/Scope"
import type { StorageError } from "../../../services/Storage.ts"
import { fullPauseMs } from "../Limits.ts"
import { type DiskSpace } from "./DiskSpace.ts"
import * as File from "./File.ts"
import * as Segment from "./Segment.ts"

interface Making {
  readonly sizeBytes: number
  readonly fiber: Fiber.Fiber<Segment.Blank, StorageError>
  /**
   * Completes with the result of the first attempt to create the file. `madeAtOnce` waits for it,
   * so that it can fail on a full disk while `fiber` goes on retrying.
   */
  readonly first: Deferred.Deferred<void, StorageError>
}

interface Options {
  readonly directory: string
  readonly scope: Scope.Scope
  readonly room: DiskSpace
  /**
   * Called as soon as creating the file fails for any reason but a full disk. Otherwise the error
   * would appear only when the file is needed, which may be days later.
   */
  readonly onFailure: (error: StorageError) => void
}

export class NextSegment {
  readonly #options: Options
  #making: Making | undefined
  #names = 0

  constructor(options: Options) {
    this.#options = options
  }

  get isBegun(): boolean {
    return this.#making !== undefined
  }

  /** Starts to create a file of at least `sizeBytes`, unless one is already under way. */
  readonly prepare = Effect.fnUntraced({ self: this }, function*(this: NextSegment, sizeBytes: number) {
    if (this.#making !== undefined && this.#making.sizeBytes >= sizeBytes) return
    yield* this.close
    const first = Deferred.makeUnsafe<void, StorageError>()
    const fiber = yield* Effect.forkIn(this.#make(sizeBytes, first), this.#options.scope)
    this.#making = { sizeBytes, fiber, first }
  })

  /** Returns true if a file of at least `sizeBytes` is ready. */
  isMade(sizeBytes: number): boolean {
    const exit = this.#making?.fiber.pollUnsafe()
    return exit?._tag === "Success" && exit.value.sizeBytes >= sizeBytes
  }

  /** Hands over the file if it is ready and has at least `sizeBytes`. */
  take(sizeBytes: number): Segment.Blank | undefined {
    const exit = this.#making?.fiber.pollUnsafe()
    if (exit?._tag !== "Success" || exit.value.sizeBytes < sizeBytes) return undefined
    this.#making = undefined
    return exit.value
  }

  /**
   * Waits until the file is ready, even while the disk is full. Returns early if `prepare` abandons
   * the file for a larger one. Fails on any other disk error.
   */
  readonly made: Effect.Effect<void, StorageError> = Effect.suspend(() =>
    this.#making === undefined ?
      Effect.void :
      Effect.flatMap(
        Fiber.await(this.#making.fiber),
        (exit) => Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause) ? Effect.void : Effect.asVoid(exit)
      )
  )

  /** Like `made`, but fails if the disk is full. */
  readonly madeAtOnce: Effect.Effect<void, StorageError> = Effect.suspend(() =>
    Effect.andThen(this.#making === undefined ? Effect.void : Deferred.await(this.#making.first), this.made)
  )

  /** Stops creating the file, and deletes it. */
  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    const making = this.#making
    this.#making = undefined
    if (making === undefined) return Effect.void
    return Effect.andThen(
      Fiber.interrupt(making.fiber),
      Effect.flatMap(
        Fiber.await(making.fiber),
        (exit) => Exit.isSuccess(exit) ? Segment.discard(exit.value) : Effect.void
      )
    )
  })

  #make(sizeBytes: number, first: Deferred.Deferred<void, StorageError>): Effect.Effect<Segment.Blank, StorageError> {
    const { directory, onFailure, room } = this.#options
    const attempt = Effect.suspend(() => Segment.makeBlank(directory, ++this.#names, sizeBytes)).pipe(
      Effect.onExit((exit) => Effect.sync(() => Deferred.doneUnsafe(first, Exit.asVoid(exit))))
    )
    const untilThereIsRoom: Effect.Effect<Segment.Blank, StorageError> = Effect.catchIf(
      attempt,
      (error) => error.reason === "DiskFull",
      (error) =>
        Effect.andThen(
          Effect.andThen(room.missing("NextSegment", error), this.#waitForRoom(sizeBytes)),
          untilThereIsRoom
        )
    )
    return Effect.tap(untilThereIsRoom, room.found("NextSegment")).pipe(
      Effect.tapError((error) =>
        Effect.sync(() => {
          room.forget("NextSegment")
          onFailure(error)
        })
      )
    )
  }

  /**
   * Waits until the system reports enough free space for the file. Simply retrying would fill the
   * disk for a moment with each attempt.
   */
  readonly #waitForRoom = Effect.fnUntraced({ self: this }, function*(this: NextSegment, sizeBytes: number) {
    do yield* Effect.sleep(fullPauseMs)
    while ((yield* File.freeBytes(this.#options.directory)) < sizeBytes)
  })
}
