/**
 * Sends copies of a database. A copy is first written to this server's disk, so that a slow client
 * holds no transaction open, which would let the write-ahead log grow.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { rmSync } from "node:fs"
import { type FileHandle, open, rm, statfs } from "node:fs/promises"
import { SubscriptionFailed } from "../../../../services/errors/RaftErrors.ts"
import { messageOf } from "../../../../support/Properties.ts"
import { exportHeads } from "../../model/Messages.ts"
import { spareBytes } from "../Files.ts"
import type { Replica } from "../Replica.ts"
import { inProcess } from "../SqliteProcess.ts"

/** The size of the pieces in which a copy is sent. Each takes a round trip to the client. */
const pieceBytes = 1 << 20

/**
 * The interval at which an export checks whether this server has reached the requested revision.
 */
const pauseMs = 20
/** The longest wait for that revision. */
const behindMsMax = 5000

/** Clients try another server after this error. */
const unavailable = (message: string): SubscriptionFailed => new SubscriptionFailed({ reason: "Unavailable", message })

const cannotCopy = (error: unknown): SubscriptionFailed =>
  unavailable(`this server cannot copy its database: ${messageOf(error)}`)

const io = <A>(operation: () => Promise<A>): Effect.Effect<A, SubscriptionFailed> =>
  Effect.tryPromise({ try: operation, catch: cannotCopy })

const pieces = (file: FileHandle): Stream.Stream<Uint8Array, SubscriptionFailed> =>
  Stream.unfold(0, (at) =>
    Effect.map(
      io(() => file.read(Buffer.allocUnsafe(pieceBytes), 0, pieceBytes, at)),
      ({ buffer, bytesRead }) => bytesRead === 0 ? undefined : [buffer.subarray(0, bytesRead), at + bytesRead] as const
    ))

export class Exports {
  readonly #replica: Replica
  readonly #path: string
  readonly #copyPath: string
  #isBusy = false

  constructor(replica: Replica, path: string) {
    this.#replica = replica
    this.#path = path
    this.#copyPath = `${path}.export`
    // A crash may have left a copy.
    rmSync(this.#copyPath, { force: true })
  }

  readonly #turn = Effect.acquireRelease(
    Effect.suspend(() => {
      if (this.#isBusy) return Effect.fail(unavailable("this server is sending another copy; try again after it"))
      this.#isBusy = true
      return Effect.void
    }),
    () => Effect.sync(() => void (this.#isBusy = false))
  )

  readonly #copy = Effect.fnUntraced(function*(this: Exports, minRevision: number) {
    const replica = this.#replica
    let revision = -1
    for (let ms = 0; (revision = replica.current.show()?.revision ?? -1) < minRevision; ms += pauseMs) {
      if (ms >= behindMsMax) return yield* unavailable("this server lacks the latest writes; try again later")
      yield* Effect.sleep(pauseMs)
    }
    const { copy } = replica.pages
    const { bavail, bsize } = yield* io(() => statfs(this.#path))
    const neededBytes = replica.bytes + spareBytes
    if (bavail * bsize < neededBytes) {
      return yield* unavailable(`a copy needs ${neededBytes} free bytes on this server's disk; free some space`)
    }
    const file = yield* Effect.acquireRelease(
      io(() => open(this.#copyPath, "w+", 0o600)),
      (opened) => Effect.ignore(io(() => rm(this.#copyPath, { force: true }).finally(() => opened.close())))
    )
    const host = inProcess(() => ({ role: "Exporter", options: { path: this.#path, additions: replica.additions } }))
    yield* Effect.ensuring(Effect.mapError(host.call("copyTo", [this.#copyPath]), cannotCopy), host.stop)
    replica.pages.rebuildIfDeleted()
    if (copy !== replica.pages.copy || !replica.present.isOpen()) {
      return yield* unavailable("this server is replacing its file; try again")
    }
    const { size } = yield* io(() => file.stat())
    return Stream.concat(Stream.succeed(exportHeads.encode({ revision, bytes: size })), pieces(file))
  })

  /**
   * Streams a header with the revision and the size, and then a SQLite file that has at least
   * `minRevision`.
   */
  send(minRevision: number): Stream.Stream<Uint8Array, SubscriptionFailed> {
    return Stream.unwrap(Effect.andThen(this.#turn, () => this.#copy(minRevision)))
  }
}
