/** Assembles the service of a machine of `make`. */
import * as Effect from "effect/Effect"
import { identity } from "effect/Function"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { firstLevel } from "../../../domain/Features.ts"
import { KnownOutcomes } from "../audit/KnownOutcomes.ts"
import { Audit } from "../audit/StateAudit.ts"
import * as ReducerContent from "../encoding/ReducerContent.ts"
import * as Reply from "../encoding/Reply.ts"
import { describe } from "../encoding/SchemaLayout.ts"
import { isPositionQuery, positions } from "../encoding/SubscriptionMessages.ts"
import type { MachineClock } from "../encoding/TimeEntries.ts"
import type { Codecs, Reducer } from "../encoding/TypedForms.ts"
import type { Format } from "../interface/Extensions.ts"
import type { Service } from "../interface/Machine.ts"
import type { StateHashing } from "../interface/StateHashing.ts"
import { initialBytesMax } from "../Limits.ts"
import type { Form, StateContent } from "../state/StateContent.ts"
import { EventHistory } from "../subscriptions/EventHistory.ts"
import * as ServedSubscriptions from "../subscriptions/ServedSubscriptions.ts"
import { makeFormat } from "./CommandFormat.ts"
import { ReducerState } from "./ReducerState.ts"
import * as StateInspection from "./StateInspection.ts"
import * as StateSize from "./StateSize.ts"
import { Timers } from "./Timers.ts"
import * as TypedGrowth from "./TypedGrowth.ts"
import { answering } from "./TypedMachine.ts"

export interface Definition<S, C, R, Q, A> extends TypedGrowth.OwnLimit<S, C> {
  readonly schemas: {
    readonly command: Schema.Codec<C, unknown>
    readonly result: Schema.Codec<R, unknown>
    readonly state: Schema.Codec<S, unknown>
    readonly event?: Schema.Codec<unknown, unknown> | undefined
  }
  readonly codecs: Codecs<C, R, Q, A>
  readonly content: StateContent<S>
  readonly reducer: Reducer<S, C, R, Q, A>
  readonly usesTime: boolean
}

const clockOf = <C>(timers: Timers<C>, usesTime: boolean): MachineClock => ({
  usesTime,
  timeMs: () => timers.timeMs ?? 0,
  dueMs: () => timers.dueMs,
  sampleDue: (timeMs) => timers.sampleDue(timeMs),
  addressed: identity,
  commandIn: identity
})

const initialOf = <S, C, R>(held: ReducerState<S, C, R>, content: StateContent<S>): NonNullable<Format["initial"]> => ({
  encoded: () => {
    try {
      const ordered = held.hasLevel ? content.encode(held.state, "Ordered") : undefined
      // The start has checked only the size of the other form.
      return ordered !== undefined && ordered.length <= initialBytesMax ? ordered : content.encode(held.state)
    } catch {
      return undefined
    }
  },
  replace: (bytes) => {
    held.state = content.decode(bytes)
  }
})

/** A restarted server has only what a snapshot keeps, which must not raise an alarm. */
const sortedCopy = <S>({ read, write }: StateContent<S>, state: S, form: Form): Stream.Stream<Uint8Array> =>
  Stream.unwrap(Effect.map(read(write(state, form)), (copy) => write(copy, "Sorted")))

/** Events are left out: they follow from the states, and servers may keep different ones. */
const hashingOf = <S, C, R, Q, A>(
  { content, schemas, usesTime }: Definition<S, C, R, Q, A>,
  held: ReducerState<S, C, R>,
  timers: Timers<C>
): StateHashing => ({
  // Raise the number when the bytes of an equal state change.
  version: JSON.stringify([1, describe(schemas.state), describe(schemas.command), usesTime]),
  isReady: () => held.hasLevel,
  capture: Effect.sync(() => ReducerContent.write([timers], content.write(held.state, held.form, held.unfit.observe))),
  captureSorted: Effect.sync(() => ReducerContent.write([timers], sortedCopy(content, held.state, held.form)))
})

export const make = <S, C, R, Q, A>(definition: Definition<S, C, R, Q, A>): Service => {
  const { codecs, content, isFullFor, reducer, schemas, usesTime } = definition
  const timers = new Timers(codecs.command, describe(schemas.command))
  const history = new EventHistory(schemas.event)
  const held = new ReducerState({ ...reducer, codecs, usesTime, timers, history })
  // The history comes last, so that subscribers see it change together with the state.
  const parts = [timers, history]
  const answer = answering(codecs, (query: Q) => {
    const { audit, state } = held
    return audit === undefined
      ? reducer.respond(state, query)
      : audit.responding(state, () => reducer.respond(state, query))
  })
  const position = Effect.sync(() => Reply.success(positions.encode(history.index)))
  return {
    apply: held.apply,
    query: (query) => isPositionQuery(query) ? position : answer(query),
    subscribe: ServedSubscriptions.make(history, answer),
    renumber: (renumbering) => Effect.sync(() => history.renumber(renumbering)),
    snapshot: Effect.sync(() => {
      const state = content.write(held.state, held.form, held.unfit.observe)
      return held.hasLevel ? ReducerContent.write(parts, state) : state
    }),
    restore: (bytes) =>
      ReducerContent.read(
        bytes,
        (stored) => content.read(stored, held.unfit.observe),
        parts,
        (state) => held.state = state
      ),
    unfitStates: () => held.unfit.latest === undefined ? [] : [held.unfit.latest],
    onTitanLevel: (level, index) => {
      held.hasLevel = level >= firstLevel.ownMachines
      if (held.hasLevel) held.form = level >= firstLevel.exactStates ? "Exact" : "Ordered"
      if (held.hasLevel) history.advance(index)
      history.publish()
    },
    clocks: usesTime || history.hasEvents ? [clockOf(timers, usesTime)] : [],
    ...(usesTime && { limits: () => timers.limits() }),
    audit: (report, observe, cluster = {}) => {
      const state = { encode: (value: S) => content.encode(value, "Ordered"), decode: content.decode }
      held.audit = new Audit({ state, result: codecs.result }, report, KnownOutcomes.of(cluster, reducer.apply))
      held.state = held.audit.copyOf(held.state)
      held.observe = observe
    },
    stateInHeap: StateSize.userOf(held, timers),
    ...(isFullFor &&
      { isFullFor: TypedGrowth.overBytes("isFullFor", codecs.command, (command) => isFullFor(command, held.state)) }),
    stateHashing: hashingOf(definition, held, timers),
    inspect: StateInspection.make(schemas, codecs, held),
    format: {
      ...makeFormat(held.apply, schemas, codecs),
      state: describe(schemas.state),
      initial: initialOf(held, content)
    }
  }
}
