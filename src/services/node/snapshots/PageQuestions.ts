/**
 * Finds out which database pages of a snapshot a follower has already, so that the leader sends
 * only the others. The snapshot lists a *key* for each page, which identifies the page's content.
 * The leader sends these keys in batches, as *notes*: small messages outside of the log.
 */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Schema from "effect/Schema"
import { isSnapshotWanted } from "../../../domain/Compaction.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { NodeStorage } from "../../adapters/NodeStorage.ts"
import type { NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import * as SharedPages from "../../snapshot-content/SharedPages.ts"
import * as PeerNotes from "../cluster/PeerNotes.ts"

/**
 * The fields that a question and its answer share. `transfer` names the term and the snapshot.
 * `first` is the position of the question's first key in the snapshot's list of pages.
 */
const header = { transfer: Schema.String, first: Schema.Int }

const Question = Schema.Struct({ ...header, keys: Schema.Uint8ArrayFromBase64 })
export type Question = typeof Question.Type

export const questions = PeerNotes.topic("pages?", Question)

/**
 * `has` holds a byte for each key of the question, which is 1 if the follower has that page
 * (`PageStorage.claim`). `?Later` tells the leader to ask again. A storage that keeps only whole
 * snapshots answers `?Never`. These two strings begin with a question mark so that they are not
 * valid Base64.
 */
const Answer = Schema.Struct({
  ...header,
  has: Schema.Union([Schema.Literals(["?Later", "?Never"]), Schema.Uint8ArrayFromBase64])
})
export type Answer = typeof Answer.Type

export const answers = PeerNotes.topic("pages", Answer)

export const answer = (storage: NodeStorage, { first, keys, transfer }: Question): Effect.Effect<Note> =>
  Effect.map(
    storage.claimPages(transfer, keys),
    (has) => answers.encode({ transfer, first, has: typeof has === "string" ? `?${has}` : has })
  )

interface Asking {
  readonly transport: NodeTransport
  readonly state: () => NodeState
  readonly to: NodeId
  readonly responses: Queue.Queue<Answer>
  /**
   * The size of a piece of the snapshot. It limits the number of keys in a question, so that a
   * question is no larger than about one piece.
   */
  readonly pieceBytes: number
}

const keysMax = 2048

/**
 * How long to wait for the answer to each attempt, in election timeouts. The waits grow, so that
 * repeated questions don't pile up on a slow link.
 */
const waits = [1, 1, 2, 4]

/** Sends a question until it has an answer. Returns `undefined` if it gets none. */
const ask = Effect.fnUntraced(function*({ responses, state, to, transport }: Asking, question: Question) {
  const { settings, term } = state()
  const note = questions.encode(question)
  const answered = Effect.repeat(Queue.take(responses), {
    until: (one) => one.transfer === question.transfer && one.first === question.first
  })
  for (let unanswered = 0; unanswered < waits.length && isSnapshotWanted(state(), to) && state().term === term;) {
    yield* transport.sendNote(to, note)
    const waitMs = (waits[unanswered] ?? 1) * settings.electionTimeoutMsMax
    const has = Option.getOrUndefined(yield* Effect.timeoutOption(answered, Duration.millis(waitMs)))?.has
    if (has !== undefined && has !== "?Later") return has
    unanswered = has === undefined ? unanswered + 1 : 0
  }
  return undefined
})

/**
 * Returns a byte for each page of the snapshot that ends at `index`, which is 1 if the follower has
 * it. Returns `undefined` if the follower is silent, or needs no snapshot any more.
 */
export const askAll = Effect.fnUntraced(function*(asking: Asking, list: SharedPages.PageList<unknown>, index: number) {
  const transfer = [asking.state().term, index, list.count].join(" ")
  const count = Math.min(keysMax, Math.ceil(asking.pieceBytes / (2 * SharedPages.keyBytes)))
  const has = new Uint8Array(list.count)
  for (let first = 0; first < list.count; first += count) {
    const some = yield* ask(asking, { transfer, first, keys: list.keys(first, count) })
    if (some === undefined) return undefined
    if (some === "?Never") return "Never" as const
    has.set(some.subarray(0, list.count - first), first)
  }
  return has
})
