/**
 * Lets servers tell each other which feature levels and machines they support, if the transport
 * doesn't do that itself. They use notes, which are small messages outside of the log.
 *
 * Until a peer has answered, a node sends a question along with its ordinary messages to that peer.
 * So the exchange has no timer, and sends nothing once all peers have answered.
 *
 * A peer may restart unnoticed, with a program that sends no notes. So the leader asks all members
 * again before it acts on their answers.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Schema from "effect/Schema"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { defaults, type Settings } from "../../../domain/Settings.ts"
import type { NodeInbound, NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import * as PeerNotes from "./PeerNotes.ts"

const Support = Schema.Struct({ level: Schema.Int, machines: Schema.Record(Schema.String, Schema.Int) })
type Support = typeof Support.Type

/**
 * `life` identifies the sender's process, and changes when it restarts. An answer repeats the
 * `token` of its question.
 */
const header = { life: Schema.String, token: Schema.String }
const questions = PeerNotes.topic("levels?", Schema.Struct(header))
const answers = PeerNotes.topic("levels", Schema.Struct({ ...header, support: Support }))

const nothing: Support = { level: 0, machines: {} }

/**
 * An unanswered question is repeated with each heartbeat for this many attempts. After that, it is
 * repeated only once in this many heartbeats.
 */
const quickAttempts = 20

interface Peer {
  life?: string
  support?: Support
  /** The unanswered question. */
  question: { readonly token: string; attempts: number; dueMs: number } | undefined
  /** When the peer last sent a message without having announced its levels. */
  heardMs: number
}

class LevelExchange {
  settings: Settings = defaults
  graceMs = 0
  own: Support = nothing
  readonly peers = new Map<NodeId, Peer>()
  readonly #life: string
  readonly #now: () => number
  #tokens = 0
  /**
   * The time at which `confirm` last asked the members whose announcements are known. It is cleared
   * when a new or restarted peer answers, so that `confirm` asks again.
   */
  #roundMs: number | undefined

  constructor(life: string, now: () => number) {
    this.#life = life
    this.#now = now
  }

  #isRecent(timeMs: number): boolean {
    return this.#now() - timeMs <= 2 * (this.settings.electionTimeoutMsMax + this.graceMs)
  }

  #newQuestion(): Peer["question"] {
    return { token: `${this.#life} ${++this.#tokens}`, attempts: 0, dueMs: -Infinity }
  }

  /** Forgets the announcement of a peer. Answers that are under way no longer count. */
  #reset(id: NodeId): Peer {
    const peer: Peer = { question: this.#newQuestion(), heardMs: -Infinity }
    this.peers.set(id, peer)
    return peer
  }

  #peer(id: NodeId): Peer {
    return this.peers.get(id) ?? this.#reset(id)
  }

  /** Returns the question for a peer, if one is due. */
  ask(id: NodeId): Note | undefined {
    const { question } = this.#peer(id)
    if (question === undefined || this.#now() < question.dueMs) return undefined
    const heartbeats = ++question.attempts < quickAttempts ? 0.5 : quickAttempts
    question.dueMs = this.#now() + heartbeats * this.settings.heartbeatIntervalMs
    return questions.encode({ life: this.#life, token: question.token })
  }

  /** Returns the replies to a note of the exchange, and `undefined` for any other message. */
  receive(from: NodeId, note: Note | undefined): ReadonlyArray<Note> | undefined {
    const peer = this.#peer(from)
    if (peer.support === undefined) peer.heardMs = this.#now()
    if (note === undefined) return undefined
    const question = questions.decode(note)
    if (question !== undefined) {
      if (question.life !== peer.life) this.#reset(from).life = question.life
      const reply = answers.encode({ life: this.#life, token: question.token, support: this.own })
      const own = this.ask(from)
      return own === undefined ? [reply] : [reply, own]
    }
    const answer = answers.decode(note)
    if (answer === undefined) return undefined
    if (answer.token !== peer.question?.token) return []
    if (peer.support === undefined || peer.life !== answer.life) this.#roundMs = undefined
    peer.life = answer.life
    peer.support = answer.support
    peer.question = undefined
    return []
  }

  /** Returns true if a peer sends messages, but hasn't announced which levels it supports. */
  isSilent(id: NodeId): boolean {
    const peer = this.peers.get(id)
    return peer !== undefined && peer.support === undefined && this.#isRecent(peer.heardMs)
  }

  announced<K extends keyof Support>(part: K): ReadonlyMap<NodeId, Support[K]> {
    const heard = [...this.peers].filter(([id, { support }]) => support !== undefined || this.isSilent(id))
    return new Map(heard.map(([id, { support = nothing }]) => [id, support[part]]))
  }

  /**
   * Checks that the members' announcements are current before the leader acts on them. Returns true
   * if all have just repeated them. Otherwise it asks them, and the caller must call again later.
   * Forgets the announcement of a member that doesn't answer in time.
   */
  confirm(members: Iterable<NodeId>): boolean {
    const known = [...members].filter((id) => this.peers.get(id)?.support !== undefined)
    const pending = known.filter((id) => this.#peer(id).question !== undefined)
    if (this.#roundMs !== undefined) {
      if (this.#isRecent(this.#roundMs)) return pending.length === 0
      for (const id of pending) this.#reset(id)
    }
    this.#roundMs = this.#now()
    for (const id of known) this.#peer(id).question = this.#newQuestion()
    return known.length === 0
  }
}

/**
 * A node's transport, which knows what the peers support. `exchange` is present if the underlying
 * transport can't tell that itself, so that the node asks its peers by notes.
 */
export interface Announcing extends NodeTransport {
  readonly supportedLevels: NonNullable<NodeTransport["supportedLevels"]>
  readonly supportedMachines: NonNullable<NodeTransport["supportedMachines"]>
  readonly exchange?: Pick<LevelExchange, "confirm" | "isSilent">
}

/** Adds `supportedLevels` and `supportedMachines` to a transport that lacks them. */
export const around = Effect.fnUntraced(
  function*(inner: NodeTransport, now: () => number): Effect.fn.Return<Announcing> {
    const { supportedLevels, supportedMachines } = inner
    if (supportedLevels && supportedMachines) return { ...inner, supportedLevels, supportedMachines }
    const exchange = new LevelExchange(`${yield* Clock.currentTimeMillis}/${yield* Random.nextInt}`, now)
    const run = Effect.runForkWith(yield* Effect.context<never>())
    const receive = (deliver: (event: NodeInbound) => void) => (event: NodeInbound): void => {
      if (event._tag === "PeerLost") exchange.peers.delete(event.peer)
      if (event._tag !== "Received" && event._tag !== "Note") return deliver(event)
      const replies = exchange.receive(event.from, event._tag === "Note" ? event.note : undefined)
      if (replies === undefined) return deliver(event)
      for (const reply of replies) run(inner.sendNote(event.from, reply))
    }
    const asking = <M>(send: (to: NodeId, message: M) => Effect.Effect<void>): typeof send => (to, message) =>
      Effect.suspend(() => {
        const question = exchange.ask(to)
        return question === undefined
          ? send(to, message)
          : Effect.flatMap(inner.sendNote(to, question), () => send(to, message))
      })
    return {
      ...inner,
      exchange,
      configure: (settings) => {
        exchange.settings = settings
        inner.configure(settings)
      },
      useGrace: (graceMs) => {
        exchange.graceMs = graceMs
        inner.useGrace(graceMs)
      },
      useLevels: (levels) => {
        exchange.own = { level: levels.supported, machines: levels.machines ?? {} }
        inner.useLevels(levels)
      },
      supportedLevels: () => supportedLevels?.() ?? exchange.announced("level"),
      supportedMachines: () => supportedMachines?.() ?? exchange.announced("machines"),
      reconfigure: (configuration, ...others) =>
        Effect.suspend(() => {
          for (const id of exchange.peers.keys()) {
            if (!Configuration.isMember(configuration, id)) exchange.peers.delete(id)
          }
          return inner.reconfigure(configuration, ...others)
        }),
      send: asking(inner.send),
      sendNow: asking(inner.send),
      sendNote: asking(inner.sendNote),
      inbound: (deliver) => inner.inbound(receive(deliver))
    }
  }
)
