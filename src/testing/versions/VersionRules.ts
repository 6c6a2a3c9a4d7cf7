/**
 * During a rolling deployment, servers with the *previous* and the *next* release of a user's
 * program apply the same log. This module checks the rules that the two must keep for that to be
 * safe. A check that fails throws a `Violation`.
 */
import * as Equal from "effect/Equal"
import { identity } from "effect/Function"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { EntryId } from "../../domain/Entry.ts"
import { AmbientValues, elsewheres } from "../../services/machine/audit/AmbientValues.ts"
import { placesIn } from "../../services/machine/compatibility/AnnouncedLayouts.ts"
import * as CommandLevels from "../../services/machine/compatibility/CommandLevels.ts"
import { editedCheck } from "../../services/machine/compatibility/SharedParts.ts"
import { describe } from "../../services/machine/encoding/Reply.ts"
import * as SchemaChanges from "../../services/machine/encoding/SchemaChanges.ts"
import * as SchemaLayout from "../../services/machine/encoding/SchemaLayout.ts"
import { unordered } from "../../services/machine/encoding/StateEncoding.ts"
import type { Applied } from "../../services/machine/encoding/TypedForms.ts"
import { UnknownParts } from "../../services/machine/encoding/UnknownParts.ts"
import { type Codec, codec } from "../../services/machine/encoding/ValueCodec.ts"
import { conversionFor } from "../../services/machine/guards/UpgradeAdvice.ts"
import { latestEncodings } from "../../services/machine/state/LevelRules.ts"
import { encodingOf, lossCheck } from "../../services/machine/subscriptions/EventHistory.ts"
import { commandConverter } from "../../services/machine/typed/Contract.ts"
import type { Definition } from "../../services/machine/typed/Definition.ts"
import {
  comparable,
  type Sorter,
  sorterOf,
  type Sorters,
  sortersOf
} from "../../services/machine/typed/OutcomeForms.ts"
import { entriesOf } from "../../services/machine/typed/Timers.ts"
import { calling } from "../../services/machine/versions/VersionConversion.ts"
import { attempted } from "../history/Replay.ts"
import { ifOnPurpose, isBug, type IsRefusal } from "../rules/Bugs.ts"
import { demand, Violation } from "../rules/Violation.ts"
import { hexadecimal, lineOf } from "../Values.ts"

export const properties = {
  sameRules: "a changed rule is an upgrade",
  readable: "both programs can read what is stored",
  declared: "a new command is declared",
  pure: "a conversion is pure",
  converts: "a conversion throws only to refuse a command",
  known: "the previous version knows the commands that it gets",
  events: "a switch keeps the events",
  switches: "the cluster switches to the new version"
} as const

export const useUpgrade =
  "Keep the previous machine unchanged in your program, and deploy upgrade(previous, next) with its conversions"

/** One version of a machine, as the previous program and the next one define it. */
export interface Twins {
  readonly previous: Definition
  readonly next: Definition
}

type Outcome = Applied<unknown, unknown, unknown>

/**
 * Applies a command as a server does, including decoding it and encoding the result. Throws if any
 * of these steps throws.
 */
export const applied = ({ codecs, reducer }: Definition, state: unknown, bytes: Uint8Array, at: EntryId): Outcome => {
  const outcome = reducer.apply(state, codecs.command.decode(bytes), at)
  codecs.result.encode(outcome.result)
  return outcome
}

const unreadable = (what: string, value: unknown, reason: string): Violation =>
  new Violation(
    properties.readable,
    `the new program cannot read the ${what} ${lineOf(value)}: ${reason}\n${useUpgrade}`
  )

/**
 * Encodes a state as the previous program would in a snapshot, and decodes it with the next
 * program.
 */
export const restored = ({ next, previous }: Twins, state: unknown): unknown => {
  try {
    return next.content.decode(previous.content.encode(state, latestEncodings.initial))
  } catch (error) {
    throw unreadable("state", state, describe(error))
  }
}

const rewritten = ({ decode, encode }: Codec<unknown>, bytes: Uint8Array): Uint8Array => encode(decode(bytes))

/**
 * Returns true if `reader` decodes a command that `writer` has encoded without losing any part of
 * it, such as a field that only `writer` knows.
 */
const readsAll = ({ codecs: reader }: Definition, { codecs: writer }: Definition, bytes: Uint8Array): boolean => {
  const whole = attempted(() => hexadecimal(rewritten(writer.command, bytes)))
  const part = attempted(() => hexadecimal(rewritten(writer.command, rewritten(reader.command, bytes))))
  return whole === undefined || whole === part
}

/**
 * Returns true for a command with parts that the previous program doesn't know. A leader accepts
 * such a command only once no member runs the previous program.
 */
export const isAddition = ({ next, previous }: Twins, bytes: Uint8Array): boolean => {
  if (readsAll(previous, next, bytes) || !readsAll(next, previous, bytes)) return false
  const own = SchemaLayout.describe(next.schemas.command)
  const earlier = SchemaLayout.describe(previous.schemas.command)
  if (SchemaChanges.between(own, earlier, "command").misread !== undefined) return false
  const value = codec(Schema.toEncoded(next.schemas.command)).decode(CommandLevels.read(bytes).content)
  return new UnknownParts(own, earlier).find(value) !== undefined
}

export const checkCommand = ({ next, previous }: Twins, bytes: Uint8Array): void => {
  if (!readsAll(next, previous, bytes)) {
    throw unreadable("command", previous.codecs.command.decode(bytes), "its schema lacks a field or a member")
  }
  demand(
    readsAll(previous, next, bytes),
    properties.declared,
    () =>
      `the previous program cannot read all of ${lineOf(next.codecs.command.decode(bytes))}\n`
      + "Declare it in the option levels, or deploy upgrade(previous, next), so that it waits until all servers know it"
  )
}

/**
 * Compares the schema checks of both programs directly, such as a minimum or a maximum length.
 * Random commands would miss a changed bound if none of them lies between the old and the new
 * value.
 */
export const editIn = ({ next, previous }: Twins): Violation | undefined => {
  const furtherLevels = (next.schemas.levels?.length ?? 0) - (previous.schemas.levels?.length ?? 0)
  const edit = editedCheck(placesIn(previous.schemas), placesIn(next.schemas), furtherLevels)
  return edit === undefined ? undefined : new Violation(
    properties.readable,
    `the previous program has version ${next.version} with another schema: ${edit}\n${useUpgrade}. `
      + "If a check has only become looser, you may instead mark the new commands in the option levels"
  )
}

const stateText = ({ content }: Definition, state: unknown): string => hexadecimal(content.encode(state, unordered))

interface Encodings extends Sorters {
  readonly command: Sorter
  readonly events: Codec<unknown> | undefined
}

/** Building a codec or a sorter takes far longer than using it. */
const encodings = new WeakMap<Definition, Encodings>()

const encodingsOf = (definition: Definition): Encodings => {
  const known = encodings.get(definition)
  if (known !== undefined) return known
  const { codecs, schemas } = definition
  const events = schemas.event && codec(schemas.event)
  const command = sorterOf(schemas, "command", codecs.command)
  const made = { ...sortersOf(schemas, { result: codecs.result, event: events }), command, events }
  encodings.set(definition, made)
  return made
}

const text = (sort: Sorter, bytes: Uint8Array): string => hexadecimal(comparable(sort, bytes))

/**
 * Returns an outcome as text for comparison. Two outcomes have the same text if the next program
 * sees no difference between them.
 */
const textOf = (twins: Twins, side: keyof Twins, outcome: Outcome): string => {
  const { codecs } = twins[side]
  const { event, events, result } = encodingsOf(twins[side])
  const commandText = (command: unknown): string =>
    text(encodingsOf(twins.next).command, rewritten(twins.next.codecs.command, codecs.command.encode(command)))
  const timers = entriesOf(outcome.timers ?? {})
  return JSON.stringify([
    stateText(twins.next, restored({ ...twins, previous: twins[side] }, outcome.state)),
    text(result, codecs.result.encode(outcome.result)),
    twins.previous.schemas.event && events && (outcome.events ?? []).map((one) => text(event, events.encode(one))),
    timers.map(([name, timer]) => [name, timer && [timer.atMs, commandText(timer.command)]])
  ])
}

/** Applies a command with both programs, and compares states, results, events and timers. */
export const checkSameRules = (twins: Twins, state: unknown, bytes: Uint8Array, at: EntryId): void => {
  const outcomeOn = (side: keyof Twins, before: unknown) =>
    Result.match(Result.try(() => applied(twins[side], before, bytes, at)), {
      onFailure: (error) => ({ text: describe(error), shown: `throws ${describe(error)}` }),
      onSuccess: (outcome) => ({ text: attempted(() => textOf(twins, side, outcome)), shown: lineOf(outcome) })
    })
  const previous = outcomeOn("previous", state)
  const next = outcomeOn("next", restored(twins, state))
  demand(previous.text === next.text, properties.sameRules, () =>
    [
      `the two programs apply entry ${at.index} differently, although both call their machine version ${twins.next.version}`,
      `command: ${lineOf(twins.previous.codecs.command.decode(bytes))}`,
      `state before: ${lineOf(state)}`,
      `previous program: ${previous.shown}`,
      `new program: ${next.shown}`,
      useUpgrade
    ].join("\n"))
}

/**
 * Checks that a conversion is pure, by running it with the clocks and random numbers of several
 * different servers.
 */
const checkPure = (name: string, to: Definition, old: unknown, convert: () => string): void => {
  const servers = [undefined, ...elsewheres].map((elsewhere) => new AmbientValues(elsewhere))
  const outcomes = new Set(servers.map((ambient) => ambient.during(() => attempted(convert))))
  const readings = [...servers[0]?.readings.values() ?? []]
  demand(outcomes.size === 1, properties.pure, () =>
    [
      `the function ${conversionFor(to, name)} of the upgrade to version ${to.version} has different results for ${
        lineOf(old)
      }`,
      ...readings.map(({ place, source }) => `It calls ${source}()${place === undefined ? "" : ` at ${place}`}`),
      "Every server runs it, so use only its argument. Set times and random values by a command after the switch"
    ].join("\n"))
}

/** Returns the state after an upgrade. */
export const converted = (from: Definition, to: Definition, state: unknown): unknown => {
  const convert = (): unknown => {
    const copy = from.content.decode(from.content.encode(state, latestEncodings.conversion.old))
    const steps = calling(to.conversions?.state ?? identity, copy)
    let step = steps.next()
    while (step.done !== true) step = steps.next()
    return to.content.decode(to.content.encode(step.value, latestEncodings.conversion.next))
  }
  checkPure("state", to, state, () => hexadecimal(to.content.encode(convert(), latestEncodings.conversion.hash)))
  try {
    return convert()
  } catch (error) {
    throw new Violation(
      properties.switches,
      `the state ${lineOf(state)} cannot be converted to version ${to.version}: ${describe(error)}\n`
        + "Give upgrade a function state that converts every state of the previous version"
    )
  }
}

/**
 * Checks the user's function that converts an older client's command to version `to`. The function
 * must be pure, and may throw only in order to refuse the command.
 */
export const checkCommandConversion = (
  from: Definition,
  to: Definition,
  bytes: Uint8Array,
  isRefusal: IsRefusal
): void => {
  const old = from.codecs.command.decode(bytes)
  const convert = (): string => hexadecimal(commandConverter(from, to)(bytes))
  checkPure("command", to, old, convert)
  attempted(convert, (error) =>
    demand(!isBug(isRefusal, error), properties.converts, () =>
      [
        `the function ${conversionFor(to, "command")} of the upgrade to version ${to.version} throws ${
          describe(error)
        }`,
        `command: ${lineOf(old)}`,
        `Fix the function. ${ifOnPurpose}`
      ].join("\n")))
}

export const checkEvents = (from: Definition, to: Definition, events: ReadonlyArray<unknown>): void => {
  const old = events.length === 0 ? undefined : encodingOf(from.schemas.event)
  if (old === undefined) return
  const convert = lossCheck(old, encodingOf(to.schemas.event), to.conversions?.event)
  for (const event of events) {
    const bytes = old.codec.encode(event)
    attempted(() => convert?.(bytes), (error) => {
      throw new Violation(
        properties.events,
        `the event ${lineOf(event)} cannot be converted to version ${to.version}: ${describe(error)}\n`
          + "Give upgrade a function event that converts every event of the previous version, or event: dropEvents"
      )
    })
  }
}

const hasEffect = (definition: Definition, before: unknown, bytes: Uint8Array, at: EntryId): boolean => {
  const { events = [], state, timers = {} } = applied(definition, before, bytes, at)
  return [...events, ...entriesOf(timers)].length > 0 || stateText(definition, state) !== stateText(definition, before)
}

/**
 * Returns true if this version silently ignores a command: the state stays the same, and the result
 * doesn't tell the caller so.
 */
const ignores = (definition: Definition, before: unknown, bytes: Uint8Array, at: EntryId): boolean => {
  const { result } = applied(definition, before, bytes, at)
  const ofEmpty = attempted(() => applied(definition, before, definition.codecs.command.encode({}), at).result)
  return (result === undefined || Equal.equals(result, ofEmpty)) && !hasEffect(definition, before, bytes, at)
}

/**
 * Checks `isKnown`, the user's function that says which commands of newer clients the older version
 * `from` may apply. Throws if `isKnown` accepts a command that `from` silently ignores, although
 * `to` acts on it. The client would see a success, and the command would be lost.
 */
export const checkKnown = (from: Definition, to: Definition, state: unknown, bytes: Uint8Array, at: EntryId): void => {
  const isLost = attempted(() => {
    const next = commandConverter(from, to)(bytes)
    return to.conversions?.isKnown?.(to.codecs.command.decode(next)) === true && ignores(from, state, bytes, at)
      && hasEffect(to, converted(from, to, state), next, at)
  })
  demand(
    isLost !== true,
    properties.known,
    () =>
      `version ${from.version} ignores ${lineOf(from.codecs.command.decode(bytes))}, and its caller sees a success\n`
      + "Let the function isKnown return false for it"
  )
}
