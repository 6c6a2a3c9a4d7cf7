/**
 * Serves the subscriptions to a machine from `StateMachine.make`. Each subscription reads the state
 * only when its client has taken the last message, so a slow client delays nobody.
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import { areSame } from "../../../support/Bytes.ts"
import { SubscriptionFailed } from "../../errors/RaftErrors.ts"
import * as Reply from "../encoding/Reply.ts"
import { type Message, messages, type Request, requestIn } from "../encoding/SubscriptionMessages.ts"
import type { SubscriptionContext } from "../interface/Extensions.ts"
import type { Service } from "../interface/MachineService.ts"
import * as PromptQueries from "../interface/PromptQueries.ts"
import { EventCursor } from "./EventCursor.ts"
import type { EventHistory } from "./EventHistory.ts"
import { SharedAnswers } from "./SharedAnswers.ts"
import { unsupported } from "./TypedSubscriptions.ts"
import * as WatchSweeps from "./WatchSweeps.ts"

/** The most subscriptions that work in one turn of the event loop. */
const workingMax = 8

interface Parts {
  readonly history: EventHistory
  readonly query: Service["query"]
  readonly changed: WatchSweeps.Changed
  readonly shared: SharedAnswers
  readonly inTurn: <A>(work: () => Effect.Effect<A>) => Effect.Effect<A>
}

type WatchRequest = Extract<Request, { readonly _tag: "Watch" }>

type Answers = Stream.Stream<Message, SubscriptionFailed>

const events = ({ history, inTurn }: Parts, after: LogIndex): Stream.Stream<Message> => {
  const cursor = new EventCursor(history, after)
  const next = Effect.gen(function*() {
    for (;;) {
      const message = yield* inTurn(() => Effect.sync(cursor.next))
      if (message !== undefined) return message
      yield* history.passed(cursor.position)
    }
  })
  // The client waits for a first message, and the first event may take days.
  return Stream.concat(Stream.succeed<Message>({ _tag: "Opened" }), Stream.fromEffectRepeat(next)).pipe(
    Stream.takeUntil(({ _tag }) => _tag === "Compacted"),
    Stream.onStart(Effect.sync(() => history.beforeDrop.add(cursor.keep))),
    Stream.ensuring(Effect.sync(() => history.beforeDrop.delete(cursor.keep)))
  )
}

const unknownQuery = (): SubscriptionFailed =>
  new SubscriptionFailed({
    reason: "Unsupported",
    message: "this server's state machine cannot read the query; give the client and the servers the same schemas. "
      + "If a later version of the machine adds the query, try again after the switch"
  })

/**
 * Emits the first reply, and each later one that differs from the one before. If this server can't
 * read the query, the watch fails before its first message. The client then tries the other
 * servers, which may have a later release.
 */
const answers = (
  watch: Pick<WatchSweeps.Watch, "position" | "sent">,
  next: Effect.Effect<Uint8Array | undefined>
): Answers =>
  Stream.fromEffectRepeat(Effect.gen(function*() {
    for (;;) {
      const reply = yield* next
      if (reply === undefined || (watch.sent !== undefined && areSame(watch.sent, reply))) continue
      if (watch.sent === undefined && Reply.isUnreadable(reply)) return yield* unknownQuery()
      watch.sent = reply
      return { _tag: "Answer", reply, index: watch.position } satisfies Message
    }
  }))

/**
 * Serves a watch, a subscription to a query's answer, by running the query in the subscriber's own
 * fiber, without sharing its answers.
 */
const ownAnswers = ({ history, inTurn }: Parts, request: WatchRequest, query: Service["query"]) => {
  const asked = new Uint8Array(request.query)
  const watch = { position: request.from - 1, sent: undefined }
  const look = (): Effect.Effect<Uint8Array> => {
    watch.position = history.index
    return query(asked)
  }
  const next = Effect.suspend(() => Effect.andThen(history.passed(watch.position), inTurn(look)))
  // If the program has wrapped `query`, it can take so long that further commands are applied
  // meanwhile. Its answer may then belong to a later index than `watch.position`.
  const isInexact = (): boolean => request.isExact && history.index !== watch.position
  return answers(watch, Effect.map(next, (reply) => isInexact() ? undefined : reply))
}

const sharedAnswers = ({ changed, history, inTurn, shared }: Parts, request: WatchRequest, query: Service["query"]) => {
  const asked = new Uint8Array(request.query)
  const prompt = PromptQueries.of({ query })
  const joined = Effect.acquireRelease(
    Effect.sync(() => shared.join(asked, () => prompt(asked, undefined))),
    ({ leave }) => Effect.sync(leave)
  )
  return Stream.unwrap(Effect.map(joined, (share) => {
    const watch: WatchSweeps.Watch = {
      ask: (least) => {
        const { begun, index } = share.ask(least)
        watch.position = index
        return begun
      },
      position: request.from - 1,
      sent: undefined
    }
    // Ask for the first answer at once. Later ones come from a loop that asks the queries of all
    // watches (`WatchSweeps.ts`), and a new subscriber should not wait for its next pass.
    const first = Effect.andThen(history.passed(watch.position), inTurn(() => watch.ask(request.from)))
    const later = Effect.flatMap(
      changed(watch),
      (begun) => PromptQueries.isComplete(begun) ? begun : inTurn(() => begun)
    )
    return answers(watch, Effect.suspend(() => watch.sent === undefined ? first : later))
  }))
}

/**
 * Watches of the same query usually share one answer. They don't if the program has wrapped
 * `query`, because the wrapper may answer each caller differently.
 */
const watched = (
  parts: Parts,
  request: WatchRequest,
  { query = parts.query }: SubscriptionContext
): Answers =>
  request.isExact || !PromptQueries.isPrompt(query)
    ? ownAnswers(parts, request, query)
    : sharedAnswers(parts, request, query)

export const make = (history: EventHistory, query: Service["query"]): NonNullable<Service["subscribe"]> => {
  const turns = Semaphore.makeUnsafe(workingMax)
  const parts: Parts = {
    history,
    query,
    changed: WatchSweeps.make(history),
    shared: new SharedAnswers(history),
    inTurn: (work) => turns.withPermit(Effect.andThen(Effect.yieldNow, work))
  }
  return (bytes, context) =>
    Stream.suspend(() => {
      const request = requestIn(bytes)
      if (request === undefined) return unsupported("this state machine has no subscriptions but watch and events")
      if (request._tag === "Events" && !history.hasEvents) {
        return unsupported(
          "this server's state machine has no events; give it the schema event, or usesEvents, on all servers"
        )
      }
      const all: Answers = request._tag === "Events" ? events(parts, request.after) : watched(parts, request, context)
      return Stream.map(all, messages.encode)
    })
}
