/**
 * Builds the steps that a replay of a state machine's history yields. A step describes one run of a
 * command handler, or a switch to the machine's next version. Commands and states of earlier
 * versions are converted to the types of the newest one.
 */
import * as Arr from "effect/Array"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { LogIndex } from "../../domain/Entry.ts"
import type { Previous } from "../../services/Machine.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import type { VersionSchemas } from "../../services/machine/interface/VersionSchemas.ts"
import { latestEncodings } from "../../services/machine/state/LevelRules.ts"
import { type Encoding, encodingOf, eventConverter } from "../../services/machine/subscriptions/EventHistory.ts"
import type { Run } from "../../services/machine/typed/CommandRunner.ts"
import { versionSchemasOf } from "../../services/machine/typed/Contract.ts"
import type { Chain } from "../../services/machine/typed/Definition.ts"
import { calling } from "../../services/machine/versions/VersionConversion.ts"
import { failedTag } from "../../services/procedures/Procedures.ts"
import { withFrames } from "../../services/procedures/ShortTraces.ts"
import * as SlicedWork from "../../services/scheduling/SlicedWork.ts"
import { areSame } from "../../support/Bytes.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { unreadable } from "./HistoryError.ts"

/** The fields that all steps share. `MachineHistory.ts` declares the others. */
export interface AnyStep {
  readonly _tag: string
  readonly index: LogIndex
  readonly timeMs?: number | undefined
}

/** The log index of a step, and the time that its handler was given. */
export type Place = Pick<AnyStep, "index" | "timeMs">

interface Versioned {
  readonly version: number
  readonly state: unknown
}

type Decode = (error: unknown) => unknown

/** Returns the decoders of the declared errors, by version and tag. */
function* decodersOf(machine: Previous<never> | undefined): Generator<[string, Decode]> {
  // `machine` is a machine's definition or its implementation. An implementation holds the
  // definition in the field `definition`.
  const definition: Previous<never> | undefined = propertiesOf(machine).definition ?? machine
  const options = definition?.["~versions"]?.options
  if (options === undefined) return
  for (const one of options.commands) {
    yield [`${options.version} ${failedTag(one)}`, withFrames(0, Schema.decodeSync(one.errorSchema))]
  }
  yield* decodersOf(options.previous)
}

type ConvertEvent = (old: Uint8Array) => Uint8Array

/**
 * Returns, for each version but the first, the function that converts an event of the preceding
 * version to that version.
 */
const eventConvertersOf = (chain: Chain): ReadonlyArray<readonly [number, ConvertEvent | undefined]> =>
  Arr.zipWith(chain, chain.slice(1), (from, { conversions, schemas, version }) => [
    version,
    eventConverter(encodingOf(from.schemas.event), encodingOf(schemas.event), conversions?.event)
  ])

export class Steps {
  readonly #chain: Chain
  readonly #newest: Chain[number]
  readonly #schemas: VersionSchemas
  readonly #errors: ReadonlyMap<string, Decode>
  readonly #events: ReadonlyMap<number, Encoding>
  readonly #eventConverters: ReturnType<typeof eventConvertersOf>
  /** Caches the latest converted state, because one step's `state` is the next step's `before`. */
  #latest: Versioned & { readonly converted: unknown } | undefined

  constructor(chain: Chain, definition?: Previous<never>) {
    this.#chain = chain
    this.#newest = Arr.lastNonEmpty(chain)
    this.#schemas = versionSchemasOf(chain)
    this.#errors = new Map(decodersOf(definition))
    this.#events = new Map(chain.map(({ schemas, version }) => [version, encodingOf(schemas.event)]))
    this.#eventConverters = eventConvertersOf(chain)
  }

  /** Converts the bytes of a command to the newest version, or returns why that is impossible. */
  converted({ version }: Run, bytes: Uint8Array): Result.Result<Uint8Array, string> {
    return Result.try({
      try: () => {
        const converted = this.#schemas.convert(bytes, version, this.#newest.version)
        // Decode the converted command to validate it. The conversion may copy bytes that a
        // stricter check in the newest schema refuses.
        this.#newest.codecs.command.decode(converted)
        return converted
      },
      catch: (cause) => `the command can't be converted: ${Reply.describe(cause)}`
    })
  }

  /** Converts a state to the newest version. */
  stateOf({ state, version }: Versioned): unknown {
    if (this.#latest?.version === version && Object.is(this.#latest.state, state)) return this.#latest.converted
    let converted = state
    for (const [{ content }, next] of Arr.zip(this.#chain, this.#chain.slice(1))) {
      const convert = next.version > version ? next.conversions?.state : undefined
      if (convert === undefined) continue
      // Convert a copy, because the conversion function may modify its argument.
      const copy = content.decode(content.encode(converted, latestEncodings.conversion.old))
      converted = SlicedWork.finish(calling(convert, copy))
    }
    this.#latest = { version, state, converted }
    return converted
  }

  /**
   * Adds `before` and `state` to a step. A state of an earlier version is converted only when the
   * caller reads it, because a conversion copies the whole state.
   */
  #withStates(step: AnyStep, before: Versioned, state: Versioned): AnyStep {
    if (before.version === this.#newest.version) {
      return Object.assign(step, { before: before.state, state: state.state })
    }
    const lazy = (one: Versioned): PropertyDescriptor => ({
      enumerable: true,
      get: () =>
        Result.getOrThrowWith(Result.try(() => this.stateOf(one)), (cause) =>
          unreadable(
            `the state of version ${one.version} at entry ${step.index} can't be converted `
              + `(${Reply.describe(cause)}). To read it, replay that version alone`
          ))
    })
    return Object.defineProperties(step, { before: lazy(before), state: lazy(state) })
  }

  /**
   * Returns a step's result. If the result is an error that the command declares, the error is
   * decoded with its schema. An error that doesn't decode is redacted as a whole, because its
   * encoded form would reveal `Redacted` values.
   */
  resultOf({ outcome, version }: Run): unknown {
    if (!("result" in outcome)) return undefined
    const { _tag, error } = propertiesOf(outcome.result)
    const decode = this.#errors.get(`${version} ${_tag}`)
    if (decode === undefined) return outcome.result
    return { _tag, error: Result.getOrElse(Result.try(() => decode(error)), () => Redacted.make(error)) }
  }

  #eventsOf({ events = [], version }: Run): ReadonlyArray<unknown> {
    return events.map((bytes) => this.#events.get(version)?.codec.decode(bytes))
  }

  /**
   * Returns true if the events of the recorded run, converted to the newest version, equal the
   * events of the newest version's run. An event that can't be converted counts as changed.
   */
  #haveSameEvents({ events: recorded = [], version }: Run, { events = [] }: Run): boolean {
    const converters = this.#eventConverters.flatMap(([to, convert]) => to > version ? [convert] : [])
    const converted = (old: Uint8Array): Uint8Array | undefined =>
      converters.reduce<Uint8Array | undefined>((bytes, convert) => bytes && convert?.(bytes), old)
    return recorded.length === events.length && Arr.zip(recorded, events).every(([old, bytes]) => {
      const expected = Result.getOrUndefined(Result.try(() => converted(old)))
      return expected !== undefined && areSame(expected, bytes)
    })
  }

  #commandOf(run: Run): unknown {
    if (run.version === this.#newest.version) return run.command
    const { decode } = this.#newest.codecs.command
    return Result.match(this.converted(run, run.bytes), { onSuccess: decode, onFailure: () => run.command })
  }

  ofRun({ index, timeMs }: Place, run: Run): AnyStep {
    const { before, isTimer, outcome, state, version } = run
    const step = {
      _tag: isTimer ? "Timer" : "Command",
      index,
      timeMs,
      version,
      command: this.#commandOf(run),
      result: this.resultOf(run),
      events: this.#eventsOf(run)
    }
    if ("error" in outcome) Object.assign(step, { exception: outcome.error })
    return this.#withStates(step, { version, state: before }, { version, state })
  }

  /**
   * Returns the step of a replay with `upgrade`. `run` is the newest version's run of a command,
   * and `was` is the run of the same command in the version that the cluster ran.
   */
  ofComparison(place: Place, run: Run, was: Run | undefined): AnyStep {
    const step = this.ofRun(place, { ...run, command: this.#commandOf(run), version: this.#newest.version })
    return Object.assign(step, {
      recorded: was && this.resultOf(was),
      recordedEvents: was === undefined ? [] : this.#eventsOf(was),
      isChanged: was === undefined || !areSame(was.reply, run.reply) || !this.#haveSameEvents(was, run)
    })
  }

  ofSwitch(index: LogIndex, before: Versioned, after: Versioned): AnyStep {
    const step = { _tag: "Switch", index, version: after.version, command: undefined, result: undefined }
    return this.#withStates(step, before, after)
  }
}
