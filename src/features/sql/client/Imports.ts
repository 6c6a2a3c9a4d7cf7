/**
 * Uploads a SQLite file to the leader, which then imports it as one transaction.
 *
 * If the leader changes, the client uploads the file again. The leader deletes an abandoned upload
 * after a minute. The CLI needs space in `TMPDIR` to import a dump, and to copy a file that has a
 * WAL or mostly free pages.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as NamedRequests from "../../../services/machine/encoding/NamedRequests.ts"
import { machinePrefix } from "../model/Limits.ts"
import { type UploadCommand, uploadCommands, uploadIdleMs, uploadReplies } from "../model/UploadMessages.ts"
import * as Access from "./Access.ts"
import { DatabaseError, full, type SqlFailure } from "./DatabaseError.ts"
import * as Writes from "./Writes.ts"

export interface Source<E> {
  readonly bytes: number
  readonly read: (at: number, length: number) => Effect.Effect<Uint8Array, E>
}

export interface Imported {
  readonly tables: number
  readonly rows: number
  readonly warnings: ReadonlyArray<string>
}

/** The upload was lost before the import, as after a change of the leader. Nothing was imported. */
export class UploadLost extends Data.TaggedError("UploadLost") {}

type Failure = SqlFailure | UploadLost

/** Sends one command of an upload to the leader, and returns the id of the upload. */
type Send = (command: UploadCommand) => Effect.Effect<string, Failure>

const pieceBytes = 256 << 10
const piecesUnderWay = 4

/**
 * The most attempts to upload a file. Each new leader needs the upload again, and a rolling restart
 * can change the leader once for each server.
 */
export const attemptsMax = 5

/**
 * The longest wait for the leader to delete a finished upload. It is short, because an upload
 * expires by itself anyway.
 */
const endMs = 2000

const sending = (client: Access.Client, name: string): Send =>
  Effect.fnUntraced(function*(command) {
    const proposed = client.propose(NamedRequests.encode(machinePrefix + name, uploadCommands.encode(command)))
    // An unknown outcome counts as a lost upload, because an upload alone never changes the
    // database.
    const encoded = yield* Effect.catchTag(proposed, "OutcomeUnknown", () => new UploadLost())
    const reply = yield* Access.readReply(encoded, uploadReplies)
    if (reply._tag === "Accepted") return reply.id
    if (reply._tag === "Lost") return yield* new UploadLost()
    if (reply._tag === "OverLimit") return yield* full(name)
    return yield* new DatabaseError({ reason: "Full", message: `not applied: ${reply.message}` })
  })

/**
 * Sends a piece of the file. If the servers refuse it as too large, sends its two halves instead.
 */
const sendPiece = (send: Send, id: string, at: number, piece: Uint8Array): Effect.Effect<unknown, Failure> =>
  Effect.catchTag(send({ _tag: "Piece", id, at, piece }), "TooLarge", (error) => {
    const half = piece.length >> 1
    if (half === 0) return Effect.fail(error)
    return Effect.andThen(
      sendPiece(send, id, at, piece.subarray(0, half)),
      sendPiece(send, id, at + half, piece.subarray(half))
    )
  })

const attempt = Effect.fnUntraced(
  function*<E>(client: Access.Client, name: string, source: Source<E>, mayOverwrite: boolean) {
    const { bytes, read } = source
    const send = sending(client, name)
    const id = yield* send({ _tag: "Begin", bytes })
    yield* Effect.addFinalizer(() =>
      Effect.ignore(Effect.timeout(Effect.interruptible(send({ _tag: "End", id })), endMs))
    )
    // Send empty pieces, so that the upload doesn't expire while the import waits for the lock.
    const keepAlive = Effect.ignore(send({ _tag: "Piece", id, at: 0, piece: new Uint8Array() }))
    yield* Effect.forkScoped(Effect.forever(Effect.delay(keepAlive, uploadIdleMs / 4)))
    yield* Effect.forEach(
      Array.from({ length: Math.ceil(bytes / pieceBytes) }, (_, i) => i * pieceBytes),
      (at) => Effect.flatMap(read(at, Math.min(pieceBytes, bytes - at)), (piece) => sendPiece(send, id, at, piece)),
      { concurrency: piecesUnderWay, discard: true }
    )
    const statement = { sql: "", values: [], upload: { id, mayOverwrite } }
    // The import runs as a migration, but without a migration's check of foreign keys. The importer
    // has its own check, which only warns of violations that the file already has.
    const options = { isMigration: true, isUnchecked: true }
    const { results } = yield* Writes.send(Access.make(client, name), [statement], options)
    const [counts, ...warnings] = results[0]?.rows ?? []
    if (counts === undefined) return yield* new UploadLost()
    return { tables: Number(counts[0]), rows: Number(counts[1]), warnings: warnings.map(([text]) => String(text)) }
  },
  Effect.scoped
)

/**
 * Uploads and imports a file. If the upload is lost, as after a change of the leader, it is
 * repeated. The import takes effect at most once.
 */
export const run = <E>(
  client: Access.Client,
  name: string,
  source: Source<E>,
  mayOverwrite: boolean
): Effect.Effect<Imported, E | Failure> =>
  Effect.retry(attempt(client, name, source, mayOverwrite), {
    times: attemptsMax - 1,
    while: (error) => error instanceof UploadLost
  })
