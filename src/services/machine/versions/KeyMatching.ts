/**
 * Lets the leader recognize a repeated command although the first call came from another release of
 * the client, which computed another *fingerprint* (the hash of the payload), or no idempotency
 * key. The leader rewrites the command to match the stored key before it appends it, so `apply`
 * never has to compute a key.
 */
import * as Equal from "effect/Equal"
import { flow } from "effect/Function"
import * as Iterable from "effect/Iterable"
import * as Result from "effect/Result"
import * as KeyEntries from "../encoding/KeyEntries.ts"
import * as Reply from "../encoding/Reply.ts"
import type { Delivery } from "../interface/NodeHooks.ts"
import type { Matched, VersionSchemas } from "../interface/VersionSchemas.ts"
import { departs, fieldsOf, type Filled } from "../keys/FilledFields.ts"
import { type Candidates, countOmissions, Fingerprints, hashOf } from "../keys/Fingerprints.ts"
import { procedureIn, rule, tagOf } from "../keys/KeyedCommands.ts"
import type { Kept, KeyTable } from "../keys/KeyTable.ts"
import type { Contract, Versions } from "../typed/Contract.ts"
import { unknown } from "../typed/KeyChanges.ts"

const attempt = <A>(work: () => A): A | undefined => Result.getOrUndefined(Result.try(work))

/** One command, expressed in the schema of one version. */
interface Form {
  readonly contract: Contract
  readonly value: unknown
  readonly bytes: Uint8Array
}

/**
 * Removes the prefix that marks a reply as the stored reply of an earlier call. It is used if the
 * client has sent no idempotency key, because such a client may not expect that prefix.
 */
const unmarking = (version: number) => (reply: Uint8Array): Uint8Array => {
  const repeated = Reply.repeatedIn(reply)
  return repeated?.version === version ? repeated.reply : reply
}

const incomparable = (reply: Uint8Array): Uint8Array => Reply.isKeyReused(reply) ? Reply.keyKnown : reply

/**
 * Returns the command's generated fields if its caller has supplied none of them. The proof is that
 * the command's own fingerprint leaves them out.
 */
const filledBy = (command: Uint8Array, { generated, without }: Candidates): Filled =>
  generated.length > 0 && Iterable.some(without(generated), (hash) => KeyEntries.hasFingerprint(command, hash))
    ? generated
    : []

function* possible(all: ReadonlyArray<Candidates>, filled: Filled): Generator<string> {
  for (const { whole, without } of all) {
    yield whole
    if (filled.length > 0) yield* without(filled)
    yield* without([])
  }
}

const otherKey = (tag: string): string =>
  `a client's primaryKey of ${tag} gives a different key than this server's, so a call runs again if another program `
  + "repeats it: give all programs the same function, which joins named fields of the payload and reads no setting"

export class KeyMatching {
  /** The procedures for which this server, as the leader, has seen a key that wasn't stored yet. */
  readonly used: Set<string> = new Set()
  readonly recordOf: Delivery["keyRecordOf"]
  readonly #chain: Versions
  readonly #convert: VersionSchemas["convert"]
  readonly #keys: KeyTable
  readonly #warn: (text: string) => void
  /** Withholds a stored reply that the client may misread. */
  readonly #checked: (reply: Uint8Array) => Uint8Array
  readonly #fingerprints = new Map<Contract, Fingerprints<unknown>>()
  /**
   * Maps the hash of a procedure's name (`procedureIn`) to the version in which it was last seen to
   * have no key. While that version runs, `match` need not decode the procedure's commands.
   */
  readonly #withoutKey = new Map<number | undefined, Contract>()

  constructor(
    chain: Versions,
    convert: VersionSchemas["convert"],
    keys: KeyTable,
    recordOf: Delivery["keyRecordOf"],
    warn: (text: string) => void,
    isInDoubt: (kept: Reply.Repeated) => boolean
  ) {
    this.#chain = chain
    this.#convert = convert
    this.#keys = keys
    this.recordOf = recordOf
    this.#warn = warn
    this.#checked = (reply) => {
      const repeated = Reply.repeatedIn(reply)
      return repeated !== undefined && isInDoubt(repeated) ? Reply.keyKnown : reply
    }
  }

  #fingerprintsOf(contract: Contract): Fingerprints<unknown> {
    const found = this.#fingerprints.get(contract) ??
      new Fingerprints(contract.schemas.command, contract.codecs.command)
    this.#fingerprints.set(contract, found)
    return found
  }

  /**
   * Expresses the command in the earlier version `contract`. Returns `undefined` unless converting
   * the result back to the running version gives the same command.
   */
  #earlier(contract: Contract, running: Form): Form | undefined {
    const { decode, encode } = contract.codecs.command
    const { codecs, version } = running.contract
    return attempt(() => {
      const value = decode(running.bytes)
      const bytes = encode(value)
      const converted = codecs.command.decode(this.#convert(bytes, contract.version, version))
      return Equal.equals(converted, running.value) ? { contract, value, bytes } : undefined
    })
  }

  /**
   * Returns true if a differing fingerprint proves that the payload differs from the first call's.
   * It proves nothing if the first call used another procedure, or an earlier version whose command
   * can't be worked out from this one.
   */
  #isComparable({ reply, version }: Kept, forms: ReadonlyArray<Form>, running: Form): boolean {
    const first = this.#chain.find((one) => one.version === version)
    const tag = first && attempt(() => tagOf(first.codecs.result.decode(reply.subarray(1))))
    // Two procedures may share their keys, so the stored reply may belong to the other one.
    if (tag?.replace(/\.Failed$/, "") !== tagOf(running.value)) return false
    return forms.some(({ contract }) => contract === first) ||
      this.#chain.every((later) =>
        later.version <= version || later.version > running.contract.version || later.conversions?.command === undefined
      )
  }

  /**
   * Compares a command with the first call that had its key, trying the fingerprints that earlier
   * releases and versions could have computed. If one matches the stored fingerprint, the payload
   * is the same, and the returned command carries that fingerprint.
   */
  #compared(command: Uint8Array, kept: Kept, running: Form): Matched {
    const refused = (forms: ReadonlyArray<Form>): Matched => ({
      command,
      finish: this.#isComparable(kept, forms, running) ? undefined : incomparable
    })
    const countMax = countOmissions(running.value, running.bytes)
    if (countMax === 0) {
      const hash = this.#fingerprintsOf(running.contract).whole(running.value, running.bytes)
      const isSame = hash.startsWith(kept.fingerprint)
      return isSame ? { command: KeyEntries.withFingerprint(command, hash) } : refused([running])
    }
    // Suppose that this command sets a field to a value other than its default, and that an earlier
    // version lacks the field. A first call from a client of that version got the default, and so
    // had another payload. So don't try this command's form in that version, which would match it.
    const fits = ({ contract, value }: Form): boolean =>
      contract.version >= kept.version ||
      !fieldsOf(running.contract.schemas.command.ast, running.value, value).some(departs)
    const earlier = this.#chain.filter(({ version }) => version < running.contract.version)
    const forms = [running, ...earlier.flatMap((contract) => this.#earlier(contract, running) ?? []).filter(fits)]
    const candidatesOf = ({ bytes, contract, value }: Form): Candidates =>
      this.#fingerprintsOf(contract).candidates(value, bytes, countMax)
    const own = candidatesOf(running)
    const all = [own, ...forms.slice(1).map(candidatesOf)]
    for (const hash of possible(all, filledBy(command, own))) {
      if (hash.startsWith(kept.fingerprint)) return { command: KeyEntries.withFingerprint(command, hash) }
    }
    return refused(forms)
  }

  #withFingerprint(command: Uint8Array, running: Form): Matched {
    const kept = this.#keys.isReused(command) ? this.#keys.kept(command) : undefined
    return kept === undefined ? { command } : this.#compared(command, kept, running)
  }

  /**
   * True if all servers have computed the same key for this procedure's sample command. If they
   * haven't, its `primaryKey` may depend on the clock or the host's name, and a client's key may
   * rightly differ from the leader's.
   */
  #isAgreed({ contract, value }: Form): boolean {
    const mark = this.recordOf(contract.version)?.marks[tagOf(value)]
    return mark !== undefined && mark !== unknown && mark === this.#keys.record?.marks[tagOf(value)]
  }

  /**
   * Rewrites a repeated command to carry the key and the fingerprint that are stored for its first
   * call. Returns `undefined` if the command and its reply need no change. The command must be
   * encoded with the running version's schema.
   */
  match(contract: Contract, command: Uint8Array, isOfLaterVersion: boolean): Matched | undefined {
    const { keepSeconds = 0, keyOf } = contract.schemas[rule] ?? {}
    const procedure = procedureIn(command)
    if (keyOf === undefined || this.#withoutKey.get(procedure) === contract) return undefined
    const isKeyed = KeyEntries.isKeyed(command)
    // For a command without a key, compute one only if its client has a later version of the
    // machine. That version may have dropped `primaryKey` by mistake, while the running one still
    // promises to run each call once.
    //
    // Don't compute one for other clients. A client from before `primaryKey` was added may send the
    // same value, such as a default, in all its calls. They would all get the same key, and only
    // the first would run.
    if (!isKeyed && !isOfLaterVersion) return undefined
    const isKnown = isKeyed && this.#keys.has(command)
    if (isKnown && !this.#keys.isReused(command)) return { command, finish: this.#checked }
    let value: unknown
    let key: string | undefined
    try {
      value = contract.codecs.command.decode(command)
      key = keyOf(value as never)
    } catch {
      // Leave the command as it is. If it doesn't decode, the leader's later check refuses it.
      return undefined
    }
    if (key === undefined) {
      if (procedure !== undefined) this.#withoutKey.set(procedure, contract)
      return undefined
    }
    const running: Form = { contract, value, bytes: command }
    if (isKnown) {
      const known = this.#withFingerprint(command, running)
      return { command: known.command, finish: known.finish ?? this.#checked }
    }
    this.used.add(tagOf(value))
    const id = hashOf(key)
    if (isKeyed) {
      // Never replace or refuse a client's key. It may rightly differ, for example if it contains a
      // setting of that program, and a new call would then get the reply of another one.
      if (!KeyEntries.hasId(command, id) && this.#isAgreed(running)) this.#warn(otherKey(tagOf(value)))
      return undefined
    }
    const fingerprint = this.#fingerprintsOf(contract).supplied(value, command)
    const matched = this.#withFingerprint(KeyEntries.keyed(keepSeconds, id, fingerprint, command), running)
    return { command: matched.command, finish: matched.finish ?? flow(this.#checked, unmarking(contract.version)) }
  }
}
