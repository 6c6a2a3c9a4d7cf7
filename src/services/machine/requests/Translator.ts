/**
 * The server's side of envelopes (`Envelope.ts`), for one machine with schemas. An *envelope* is a
 * request's header. It names the client's version, and the *layouts* (the encodings of the schemas)
 * that the client expects. The leader converts a command before it appends it, so the log has only
 * commands of the running version. A client that sends no envelope counts as the oldest version of
 * the program. Such a client can't check the layout of replies itself, so the server does.
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import * as Stream from "effect/Stream"
import { type Role, SubscriptionFailed } from "../../errors/RaftErrors.ts"
import * as CommandLevels from "../compatibility/CommandLevels.ts"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import * as Envelope from "../encoding/Envelope.ts"
import * as Reply from "../encoding/Reply.ts"
import { unknownProcedures } from "../encoding/SchemaChanges.ts"
import { isPositionQuery, requestIn } from "../encoding/SubscriptionMessages.ts"
import { voided } from "../encoding/TimeEntries.ts"
import type { Service } from "../interface/MachineService.ts"
import { isComplete, type PromptQuery } from "../interface/PromptQueries.ts"
import type { ReadContext, RequestKind } from "../interface/Requests.ts"
import { namedRole } from "../interface/RequiredRoles.ts"
import { tagOf } from "../keys/KeyedCommands.ts"
import * as LayoutCheck from "./LayoutCheck.ts"
import * as Layouts from "./Layouts.ts"

export interface Translated {
  readonly command: Uint8Array
  /** The reply to a command that must not be applied. */
  readonly refusal?: Uint8Array
  /**
   * Adjusts the reply before the client gets it. The reply may be a success even if `refusal` is
   * set, because the client's session may hold the result of an earlier attempt that was applied.
   * Without `refusal`, it must leave a success unchanged.
   */
  readonly finish?: ((reply: Uint8Array) => Uint8Array) | undefined
}

/**
 * The layouts that this server offers to a client, with the checks derived from them. `tell` puts
 * the layouts before a reply, so that the client learns them.
 */
interface Offer {
  readonly fingerprint: Uint8Array
  readonly tell: (reply: Uint8Array) => Uint8Array
  readonly tellIfUnreadable: (reply: Uint8Array) => Uint8Array
  readonly withOldest: LayoutCheck.LayoutCheck
  readonly unknownField: LayoutCheck.Check | undefined
  /** The procedures whose replies an older client can't read. */
  unknown?: ReadonlySet<string>
}

const offerOf = (
  versionSchemas: Layouts.VersionSchemas,
  kind: Layouts.Kind,
  running: Layouts.VersionSchema,
  reader: Layouts.VersionSchema
): Offer => {
  const layouts = Layouts.of(kind, running, reader)
  const encoded = Layouts.json.encode(layouts)
  const notice = Envelope.notice(encoded)
  const tell = (reply: Uint8Array): Uint8Array => Envelope.join(notice, reply)
  return {
    fingerprint: Layouts.fingerprint(encoded),
    tell,
    tellIfUnreadable: (reply) => Reply.isUnreadable(reply) ? tell(reply) : reply,
    withOldest: LayoutCheck.make(versionSchemas, versionSchemas.all[0], kind, layouts),
    unknownField: kind === "command" ? LayoutCheck.unknownFieldCheck(reader) : undefined
  }
}

/**
 * Throws if converting an older client's command has turned it into a procedure whose results that
 * client can't read.
 */
const checkName = (
  offer: Offer,
  running: Layouts.VersionSchema,
  reader: Layouts.VersionSchema,
  command: Uint8Array
): void => {
  offer.unknown ??= unknownProcedures(Layouts.of("command", running).reply, Layouts.of("command", reader).reply)
  if (offer.unknown.size === 0) return
  const _tag = tagOf(running.codecs.command.decode(command))
  if (offer.unknown.has(_tag)) throw new Error(`it has become ${_tag}, whose result the client cannot read`)
}

const joined = ({ command, finish }: Layouts.Matched, { finish: last }: Translated): Translated => ({
  command,
  finish: finish && last ? (reply) => last(finish(reply)) : finish ?? last
})

/** The reply to a command whose client hasn't checked that the server knows all of its fields. */
const oldClient: Uint8Array = Reply.unreadableBecause(
  "this client is too old for the servers: upgrade the client to Titan 0.7.0 or later"
)

const ambiguous: Uint8Array = Reply.unreadableBecause(
  "the versions of the state machine read this command differently, and the client has not said which one it means. "
    + "Give the client the machine's definition, as in titan.machine(name, definition)"
)

/** Returns true if no conversion changes a command, so that its client's version doesn't matter. */
const meansOneThing = ({ all, convert }: Layouts.VersionSchemas, command: Uint8Array): boolean => {
  try {
    return all.every(({ codecs: { command: { decode } }, version }, place) =>
      place === 0 || Equal.equals(decode(convert(command, version - 1, version)), decode(command))
    )
  } catch {
    return false
  }
}

type Messages = Stream.Stream<Uint8Array, SubscriptionFailed>

export class Translator {
  readonly #versionSchemas: Layouts.ServedSchemas
  readonly #oldest: Layouts.VersionSchema
  readonly #withRoles: ReadonlyArray<
    { readonly versionSchema: Layouts.VersionSchema; readonly rules: Pick<Service, "roleFor"> }
  >
  readonly #seesClientBytes: boolean
  readonly #offers: Readonly<Record<Layouts.Kind, Array<Offer>>> = { command: [], query: [], events: [] }

  constructor(versionSchemas: Layouts.ServedSchemas, { format }: Layouts.Addressee) {
    this.#versionSchemas = versionSchemas
    this.#oldest = versionSchemas.all[0]
    this.#withRoles = versionSchemas.all
      .map((versionSchema) => ({ versionSchema, rules: versionSchema.declared?.() ?? {} }))
      .filter(({ rules }) => rules.roleFor !== undefined)
    this.#seesClientBytes = format?.checks?.seesClientBytes ?? true
  }

  get #running(): Layouts.VersionSchema {
    return Layouts.nearest(this.#versionSchemas, this.#versionSchemas.running())
  }

  #offer(kind: Layouts.Kind, running: Layouts.VersionSchema, reader: Layouts.VersionSchema = running): Offer {
    const { all } = this.#versionSchemas
    const place = all.length * all.indexOf(running) + all.indexOf(reader)
    return this.#offers[kind][place] ??= offerOf(this.#versionSchemas, kind, running, reader)
  }

  /**
   * Returns true if a request passes without a comparison of layouts. That holds for a request
   * without an envelope while the oldest version runs.
   */
  #isUnchecked(running: Layouts.VersionSchema, client: number | undefined): boolean {
    return client === undefined && running === this.#oldest
  }

  /**
   * Returns the roles that later versions of the machine require for a request. They count too,
   * because the machine may switch to such a version while the request waits.
   */
  laterRoles(kind: RequestKind, bytes: Uint8Array, head: Uint8Array): ReadonlyArray<Role | undefined> {
    const { version } = this.#running
    return this.#withRoles.filter(({ versionSchema }) => versionSchema.version > version).map((
      { versionSchema, rules }
    ) =>
      namedRole(
        rules,
        kind,
        kind === "command" ? this.#converted(bytes, head, versionSchema).command : Envelope.strip(bytes)
      )
    )
  }

  #readerFor(client: number | undefined, { version }: Layouts.VersionSchema): Layouts.VersionSchema {
    return Layouts.nearest(this.#versionSchemas, Math.min(client ?? 1, version))
  }

  #expectsEarlier(head: Uint8Array, client: number, running: Layouts.VersionSchema): boolean {
    return this.#versionSchemas.all.some((earlier) =>
      earlier.version < running.version
      && Envelope.hasFingerprint(head, this.#offer("command", earlier, this.#readerFor(client, earlier)).fingerprint)
    )
  }

  command(bytes: Uint8Array, head: Uint8Array = bytes): Translated {
    const translated = this.#converted(bytes, head, this.#running)
    const { matchKey } = this.#versionSchemas
    // If the program has wrapped the machine in its own code, which may transform commands, the
    // leader can't decode the command, and so can't compute its idempotency key.
    if (matchKey === undefined || translated.refusal !== undefined || !this.#seesClientBytes) return translated
    const matched = matchKey(translated.command, (Envelope.versionOf(head) ?? 1) > this.#running.version)
    return matched === undefined ? translated : joined(matched, translated)
  }

  #converted(bytes: Uint8Array, head: Uint8Array, running: Layouts.VersionSchema): Translated {
    const client = Envelope.versionOf(head)
    const sent = Envelope.strip(bytes)
    if (ConsumerEntries.isMarked(sent)) return { command: sent }
    if (client !== undefined && !Envelope.hasCheckedFields(head)) return { command: voided, refusal: oldClient }
    const reader = this.#readerFor(client, running)
    const isUnchecked = this.#isUnchecked(running, client)
    const limit = reader.limits?.command
    const check = isUnchecked && !this.#seesClientBytes ? limit?.ofAnyBytes : limit?.ofBytes
    const tooLong = check?.(CommandLevels.read(sent).content)
    if (isUnchecked && tooLong === undefined) return { command: sent }
    // If the command has a number with too many digits, or is nested too deeply, replace it with
    // unreadable bytes. The check of the client's role decodes even a refused command, and decoding
    // this one would stall the server or overflow its stack.
    const command = tooLong === undefined ? sent : voided
    const offer = this.#offer("command", running, reader)
    if (client !== undefined && !Envelope.hasFingerprint(head, offer.fingerprint)) {
      // The client expects other layouts, perhaps those of an earlier version of the machine. That
      // version may already have applied an earlier attempt of this command. The client's session
      // then returns the stored result, which is encoded with the earlier layouts. The client could
      // misread that result if it switched to the new layouts. So send such a client the new
      // layouts only if the reply is a refusal.
      const wasRight = this.#expectsEarlier(head, client, running)
      return { command, refusal: Reply.unreadable, finish: wasRight ? offer.tellIfUnreadable : offer.tell }
    }
    // A client that sends no envelope may show the user the reason for a refusal only if the reply
    // is a `Reply.failure`.
    const refuse = client === undefined ? Reply.failure : Reply.unreadableBecause
    if (tooLong !== undefined) return { command, refusal: refuse(`the command ${tooLong}`) }
    const problem = client === undefined ? offer.withOldest.request(command) : undefined
    if (problem !== undefined) return { command, refusal: refuse(problem) }
    const finish = client === undefined ? undefined : offer.tellIfUnreadable
    // Refuse a client whose version this program has dropped, and so can't convert from. Even with
    // equal layouts, its commands may mean something else.
    if (client !== undefined && client < this.#oldest.version) {
      const what = `the servers no longer have version ${client} of the state machine`
      return { command, refusal: refuse(`${what}, so give the client the definition of version ${running.version}`) }
    }
    if (Envelope.lacksVersion(head) && !meansOneThing(this.#versionSchemas, command)) {
      return { command, refusal: ambiguous }
    }
    // A client that sends an envelope has searched for unknown fields itself (`LayoutCheck.ts`).
    const unknown = client === undefined ? offer.unknownField?.(command) : undefined
    if (unknown !== undefined) return { command, refusal: refuse(unknown) }
    if (reader === running) return { command, finish }
    try {
      const converted = this.#versionSchemas.convert(command, reader.version, running.version)
      checkName(offer, running, reader, converted)
      return { command: converted, finish }
    } catch (cause) {
      const what =
        `version ${running.version} of the state machine cannot take this command of version ${reader.version}`
      return { command, refusal: refuse(`${what}, so upgrade the client: ${Reply.describe(cause)}`) }
    }
  }

  query(bytes: Uint8Array, ask: PromptQuery, read?: ReadContext, head: Uint8Array = bytes): Effect.Effect<Uint8Array> {
    const running = this.#running
    const query = Envelope.strip(bytes)
    const begun = ask(query, read)
    if (isComplete(begun) && begun._tag === "Success") {
      const reply = this.#checked(head, query, begun.value)
      return reply === begun.value ? begun : Effect.succeed(reply)
    }
    return Effect.flatMapEager(begun, (reply) =>
      // If the program has wrapped the machine's `query`, a query can take so long that the machine
      // switches to another version meanwhile. It is then unknown which version has answered, so
      // ask again.
      running === this.#running
        ? Effect.succeed(this.#checked(head, query, reply))
        : this.query(query, ask, read, head))
  }

  /** Returns the reply that the client gets for an answer of the running version. */
  #checked(head: Uint8Array, query: Uint8Array, reply: Uint8Array): Uint8Array {
    const running = this.#running
    const client = Envelope.versionOf(head)
    if (this.#isUnchecked(running, client) || isPositionQuery(query)) return reply
    const { fingerprint, tell, withOldest } = this.#offer("query", running)
    if (client !== undefined) return Envelope.hasFingerprint(head, fingerprint) ? reply : tell(reply)
    const problem = LayoutCheck.answerProblem(withOldest, query, reply)
    return problem === undefined ? reply : Reply.failure(problem)
  }

  /**
   * Serves a subscription. If the machine switches to another version, the subscription fails. Its
   * client then subscribes again, and is checked against the new version's layouts and roles.
   */
  subscribe(bytes: Uint8Array, head: Uint8Array, serve: (request: Uint8Array) => Messages): Messages {
    const running = this.#running
    const client = Envelope.versionOf(head)
    const messages = serve(Envelope.strip(bytes))
    const request = requestIn(new Uint8Array(Envelope.strip(bytes)))
    if (request === undefined) return messages
    const kind = LayoutCheck.kindOf(request)
    const { fingerprint, tell, withOldest } = this.#offer(kind, running)
    const isChecked = !this.#isUnchecked(running, client)
    const mustTell = isChecked && client !== undefined && !Envelope.hasFingerprint(head, fingerprint)
    if (!mustTell && this.#versionSchemas.all.length === 1) return messages
    return Stream.mapEffect(messages, (message, position) => {
      if (running !== this.#running) {
        const text = "the state machine has switched to another version; subscribe again"
        return Effect.fail(new SubscriptionFailed({ reason: "Interrupted", message: text }))
      }
      const problem = isChecked && client === undefined
        ? LayoutCheck.messageProblem(withOldest, request, message)
        : undefined
      if (problem !== undefined) return Effect.fail(new SubscriptionFailed({ reason: "Refused", message: problem }))
      return Effect.succeed(mustTell && position === 0 ? tell(message) : message)
    })
  }
}
