/**
 * The client's side of envelopes. A client expects the terms that it heard last, and at first
 * its own, so equal programs need no handshake. A server with other terms answers a query anyway,
 * and the client checks the answer. A command is applied only under the terms that it names.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { OutcomeUnknown } from "../../errors/RaftErrors.ts"
import * as Envelope from "../encoding/Envelope.ts"
import * as Reply from "../encoding/Reply.ts"
import { areSame } from "../encoding/SchemaNotes.ts"
import { requests } from "../encoding/SubscriptionMessages.ts"
import * as Agreement from "./LayoutCheck.ts"
import * as Terms from "./Layouts.ts"

/** Terms that the client has compared with its own. */
interface Known extends Agreement.Agreement {
  readonly encoded: Uint8Array
  readonly head: Uint8Array
}

/** A deployment has few programs at a time. */
const knownMax = 8

/** Limits the resends of a command while leaders with different terms take turns. */
const attemptsMax = 5

/** The comparisons for one kind of request, which all clients of a definition share. */
class Comparisons {
  readonly #dialects: Terms.Dialects
  readonly #kind: Terms.Kind
  #known: ReadonlyArray<Known> = []
  readonly own: Known
  /** The terms that are assumed of a server without envelopes. */
  readonly oldest: Known

  constructor(dialects: Terms.Dialects, kind: Terms.Kind) {
    this.#dialects = dialects
    this.#kind = kind
    this.own = this.of(Terms.json.encode(Terms.of(kind, Terms.nearest(dialects, Infinity))))
    this.oldest = this.of(Terms.json.encode(Terms.of(kind, dialects.all[0])))
  }

  of(encoded: Uint8Array): Known {
    const found = this.#known.find((known) => areSame(known.encoded, encoded))
    if (found !== undefined) return found
    const client = Terms.nearest(this.#dialects, Infinity)
    const terms = Terms.json.decode(encoded)
    const known: Known = {
      ...Agreement.make(this.#dialects, client, this.#kind, terms),
      encoded: new Uint8Array(encoded),
      head: Envelope.head(client.version, terms.version, Terms.fingerprint(encoded))
    }
    this.#known = [known, ...this.#known].slice(0, knownMax)
    return known
  }
}

/** Callers must not repeat the command, which is what this error's tag tells them. */
const resultUnreadable = (problem: string): OutcomeUnknown =>
  Object.defineProperty(new OutcomeUnknown(), "message", {
    value: `unknown: the command has run, so don't send it again, but ${problem}`
  })

type Send<A, E> = (request: Uint8Array) => Effect.Effect<A, E>

/** The requests of one client to one machine. */
export class Conversation {
  readonly #comparisons: (kind: Terms.Kind) => Comparisons
  readonly #latest: Partial<Record<Terms.Kind, Known>> = {}

  constructor(comparisons: (kind: Terms.Kind) => Comparisons) {
    this.#comparisons = comparisons
  }

  #refuse(kind: Terms.Kind, { version }: Known, problem: string): Effect.Effect<never, Reply.Malformed> {
    // After a rollback to a server without envelopes, nothing would replace these terms.
    if (kind !== "command") this.#latest[kind] = this.#comparisons(kind).oldest
    const reason = version < this.#comparisons(kind).own.version ? "TooNew" : "Unreadable"
    return Effect.fail(new Reply.Malformed({ reason, message: `not applied: ${problem}` }))
  }

  #learn(kind: Terms.Kind, terms: Uint8Array): Known {
    return this.#latest[kind] = this.#comparisons(kind).of(terms)
  }

  #expected(kind: Terms.Kind): Known {
    return this.#latest[kind] ??= this.#comparisons(kind).oldest
  }

  propose<E>(
    command: Uint8Array,
    send: Send<Uint8Array, E>,
    attempt = 1
  ): Effect.Effect<Uint8Array, E | Reply.Malformed> {
    const { oldest, own } = this.#comparisons("command")
    const { command: latest = own } = this.#latest
    // The server may have changed since it told its terms, so only its reply justifies a refusal.
    const expected = latest.request(command) === undefined ? latest : own
    return Effect.flatMap(
      send(Envelope.join(expected.head, command)),
      (bytes): Effect.Effect<Uint8Array, E | Reply.Malformed> => {
        const noticed = Envelope.splitReply(bytes)
        const reply = noticed?.reply ?? bytes
        if (!Reply.isUnreadable(reply)) {
          const problem = Agreement.replyProblem(noticed ? this.#learn("command", noticed.terms) : expected, reply)
          // Every node and client has `OutcomeUnknown` among its errors.
          return problem === undefined ? Effect.succeed(reply) : Effect.fail(resultUnreadable(problem) as E)
        }
        const actual = this.#learn("command", noticed?.terms ?? oldest.encoded)
        const problem = actual.request(command)
        if (problem !== undefined) return this.#refuse("command", actual, problem)
        // A server without envelopes shows that no later version can have applied an attempt.
        // With equal terms, the session may have kept the refusal of an earlier leader.
        const mayWork = noticed === undefined
          ? expected.version > 1 && actual.version === 1
          : actual !== expected || attempt === 1
        return mayWork && attempt < attemptsMax ? this.propose(command, send, attempt + 1) : Effect.succeed(reply)
      }
    )
  }

  /** Returns the bytes of a query, and the function that checks its reply. */
  ask(query: Uint8Array): { readonly request: Uint8Array; readonly open: Send<Uint8Array, Reply.Malformed> } {
    const expected = this.#expected("query")
    return {
      request: Envelope.join(expected.head, query),
      open: (bytes) => {
        const noticed = Envelope.splitReply(bytes)
        const actual = noticed === undefined ? expected : this.#learn("query", noticed.terms)
        const reply = noticed?.reply ?? bytes
        const problem = Agreement.answerProblem(actual, query, reply)
        return problem === undefined ? Effect.succeed(reply) : this.#refuse("query", actual, problem)
      }
    }
  }

  subscribe<E>(
    bytes: Uint8Array,
    send: (request: Uint8Array) => Stream.Stream<Uint8Array, E>
  ): Stream.Stream<Uint8Array, E | Reply.Malformed> {
    const request = requests.decode(bytes)
    const kind = Agreement.kindOf(request)
    let actual = this.#expected(kind)
    return Stream.mapEffect(send(Envelope.join(actual.head, bytes)), (received) => {
      const noticed = Envelope.splitReply(received)
      if (noticed !== undefined) actual = this.#learn(kind, noticed.terms)
      const message = noticed?.reply ?? received
      const problem = Agreement.messageProblem(actual, request, message)
      return problem === undefined ? Effect.succeed(message) : this.#refuse(kind, actual, problem)
    })
  }
}

/** Returns a function that finds a conversation again, as programs may call `on` per request. */
export const finder = (dialects: Terms.Dialects): (target: object, machine: string | undefined) => Conversation => {
  const comparisons: Partial<Record<Terms.Kind, Comparisons>> = {}
  const comparisonsOf = (kind: Terms.Kind): Comparisons => comparisons[kind] ??= new Comparisons(dialects, kind)
  const all = new WeakMap<object, Map<string | undefined, Conversation>>()
  return (target, machine) => {
    const ofTarget = all.get(target) ?? new Map<string | undefined, Conversation>()
    const conversation = ofTarget.get(machine) ?? new Conversation(comparisonsOf)
    all.set(target, ofTarget.set(machine, conversation))
    return conversation
  }
}
