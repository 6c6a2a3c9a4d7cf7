/**
 * Builds the `StateMachine` service for a *chain*: the consecutive versions of one machine that a
 * program has. Each method of the service forwards to the version that is running.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import { findRefusingClock, hasOwnCode } from "../audit/ImpureSchemas.ts"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import * as HandlerEntries from "../encoding/HandlerEntries.ts"
import { isKeyed } from "../encoding/KeyEntries.ts"
import { kindOf } from "../encoding/OwnEntryKinds.ts"
import * as Reply from "../encoding/Reply.ts"
import { isPositionQuery, positions } from "../encoding/SubscriptionMessages.ts"
import type { MachineClock } from "../encoding/TimeEntries.ts"
import * as VersionEntries from "../encoding/VersionEntries.ts"
import { ResultSum } from "../guards/ResultSum.ts"
import type { Admission, Inspection } from "../interface/Extensions.ts"
import type { Service } from "../interface/MachineService.ts"
import type { Delivery, HandlerHooks, NodeHooks } from "../interface/NodeHooks.ts"
import * as PromptQueries from "../interface/PromptQueries.ts"
import type { StateHashing } from "../interface/StateHashing.ts"
import type { UpgradeHooks } from "../interface/UpgradeHooks.ts"
import type { ServedSchemas } from "../interface/VersionSchemas.ts"
import * as KeyedCommands from "../keys/KeyedCommands.ts"
import { initialBytesMax } from "../Limits.ts"
import { acceptsAll } from "../requests/LayoutCheck.ts"
import { rulesAt } from "../state/LevelRules.ts"
import { isJsonText } from "../state/StateContent.ts"
import * as UnstableKeys from "../state/UnstableKeys.ts"
import * as ServedSubscriptions from "../subscriptions/ServedSubscriptions.ts"
import { versionSchemasOf } from "../typed/Contract.ts"
import { type Chain, contractsOf } from "../typed/Definition.ts"
import * as KeyChanges from "../typed/KeyChanges.ts"
import { KeyMatching } from "./KeyMatching.ts"
import { RunningVersion } from "./RunningVersion.ts"
import { functionBytes } from "./VersionConversion.ts"

/**
 * How long a switch of versions may take before the leader counts as stalled. It is long because
 * replacing the leader wouldn't help: the next one needs the same time for the conversion.
 */
const switchPatienceMs = 600_000

const clockOf = (running: RunningVersion, usesTime: boolean): MachineClock => ({
  usesTime: () => usesTime || running.current.timers.timeMs !== undefined,
  timeMs: () => running.current.timers.timeMs ?? 0,
  dueMs: () => running.current.timers.dueMs,
  sampleDue: (timeMs) => running.current.timers.sampleDue(timeMs)
})

const handlersOf = (running: RunningVersion): HandlerHooks => ({
  enforce: () => void (running.handlers.isEnforced = running.current.held.audit === undefined),
  problemWith: (record) => running.handlers.problemWith(record),
  isEnforced: () => running.handlers.isEnforced,
  own: (machine, version) => running.handlers.own(machine, version),
  encode: HandlerEntries.encode,
  decode: HandlerEntries.decode,
  recorded: () => running.handlers.recorded(running.number),
  outcomes: running.outcomes
})

const purityOf = (running: RunningVersion): NonNullable<NodeHooks["purity"]> => {
  const mayBeImpure = running.all.some(({ definition: { schemas } }) =>
    !isJsonText(schemas.state) && hasOwnCode(schemas.command)
  )
  return {
    // Report an unstable key (one whose hash differs between processes) only for the newest
    // version, because upgrading to that version may be how the program gets rid of such a key.
    unstableKey: Arr.lastNonEmpty(running.all).unstableKey,
    ...(mayBeImpure && {
      findRefusingClock: (command, version) => {
        const codec = running.find(version)?.definition.codecs.command
        return codec && findRefusingClock(codec, command)
      }
    })
  }
}

/**
 * Adds a check to the trial conversion that precedes a switch of versions. The trial fails if the
 * switch would introduce a `HashMap` or `HashSet` whose order differs between processes
 * (`UnstableKeys.ts`). A new machine with such a collection is refused too.
 */
const tryNextOf = (running: RunningVersion): UpgradeHooks["tryNext"] =>
  Effect.suspend(() => {
    const key = running.find(running.number + 1)?.unstableKey
    return key?.isCertain && !running.current.unstableKey && Arr.lastNonEmpty(running.all).unstableKey
      ? Effect.succeed({ _tag: "Failed", problem: `${key.text}. ${UnstableKeys.cure}` })
      : running.tryNext
  })

const versionsOf = (running: RunningVersion): UpgradeHooks => ({
  oldest: running.all[0].definition.version,
  newest: Arr.lastNonEmpty(running.all).definition.version,
  unnumbered: running.all.find(({ definition }) => definition.isUnnumbered)?.definition.version,
  withoutIsKnown: running.all.findLast(({ definition: { conversions, version } }) => {
    const previous = running.find(version - 1)?.definition
    return previous !== undefined && conversions?.isKnown === undefined && acceptsAll(previous.schemas.command)
  })?.definition.version,
  running: () => running.number,
  formatOf: (version) => running.find(version)?.format,
  functionText: (version) => running.find(version)?.definition.conversions?.state?.toString(),
  hasCommands: () => running.hasCommands,
  declared: () => running.declared,
  onDeclared: (layout) => void (running.declared = layout),
  consumerDrops: () => running.consumers.drops,
  trialBytes: running.trialBytes,
  tryNext: tryNextOf(running),
  discard: running.discard,
  beginning: (version) => {
    const initial = running.find(version)?.format.initial?.encoded()
    return VersionEntries.encode(version, initial && initial.length <= initialBytesMax ? initial : new Uint8Array())
  }
})

const isKnownKey = ({ keys }: RunningVersion, command: Uint8Array): boolean => isKeyed(command) && keys.has(command)

/**
 * Returns true for the commands that are accepted even when the machine is full. One kind saves a
 * consumer's position, which lets the machine drop events. The other repeats a known idempotency
 * key: it stores nothing, and its caller must get the original reply.
 */
const needsNoRoom = ({ keys }: RunningVersion, command: Uint8Array): boolean =>
  isKeyed(command) ? keys.has(command) : ConsumerEntries.isMarked(command)

/**
 * Builds the hooks by which the leader admits commands. It leaves out any hook that no version of
 * the machine has, so that the node need not call it.
 */
const admissionOf = (running: RunningVersion, hasEvents: boolean): Admission => {
  const has = (name: keyof Admission): boolean => running.all.some(({ admission }) => admission[name] !== undefined)
  return {
    ...((has("roleFor") || hasEvents) && {
      roleFor: (kind, request) =>
        kindOf(request)?.writer === "admin" ? "admin" : running.current.admission.roleFor?.(kind, request)
    }),
    ...(has("shrinks") && {
      // A keyed command never counts as shrinking, because its key and its reply are stored.
      shrinks: (command) => !isKeyed(command) && running.current.admission.shrinks?.(command) === true
    }),
    ...(has("isFullFor") && {
      isFullFor: (command) => running.current.admission.isFullFor?.(command) === true && !needsNoRoom(running, command)
    })
  }
}

const memoryOf = (running: RunningVersion): NonNullable<NodeHooks["stateInHeap"]> => ({
  // A machine that is defined as a plain object writes its state directly as JSON, so a snapshot
  // needs no converted copy of that state.
  copyBytes: () => isJsonText(running.current.definition.schemas.state) ? 0 : running.current.held.size.objectBytes,
  isCopied: () => !isJsonText(running.current.definition.schemas.state),
  conversionBytes: () => functionBytes(running.current.held.size),
  pairBytes: () => running.current.held.size.pairBytes,
  addedEntries: () => running.current.held.addedEntries,
  applied: () => running.current.held.applied,
  bufferBytes: () => running.keys.bytes,
  drop: () => {
    // The state is dropped to make room for restoring a snapshot. But keep it if this program lacks
    // version 1 of the machine, and the log has not yet switched to a version that the program has.
    // A snapshot from that part of the log has no state, so restoring it would not bring the
    // initial state back.
    if (running.number !== running.current.definition.version) return
    running.current.release()
    running.keys.clear()
  },
  keys: () => running.keys.size,
  demandOf: (command) => needsNoRoom(running, command) ? "None" : "Growth"
})

const keyRecordsOf = (chain: Chain): Delivery["keyRecordOf"] => {
  const records = new Map(chain.map((one) => [one.version, KeyChanges.recordOf(one)]))
  return (version) => records.get(version)
}

const servedSchemasOf = (running: RunningVersion, chain: Chain, matching: KeyMatching): ServedSchemas => {
  const matchKey: ServedSchemas["matchKey"] = (command, isOfLaterVersion) =>
    running.current.held.rules.hasKeys
      ? matching.match(running.current.definition, command, isOfLaterVersion)
      : undefined
  const hasKeys = chain.some((one) => one.schemas[KeyedCommands.rule]?.keyOf !== undefined)
  return {
    ...versionSchemasOf(contractsOf(chain)),
    running: () => running.number,
    resultChangedAt: running.replies.changedAt,
    mayHideValue: (reply) => running.replies.mayHideValue({ reply, version: running.number }),
    ...(hasKeys && { matchKey })
  }
}

const deliveryOf = (running: RunningVersion, chain: Chain, { recordOf, used }: KeyMatching): Delivery => {
  const convertsEvents = (): boolean =>
    chain.some(({ conversions, version }) => version > running.number && conversions?.event)
  return {
    keys: running.keys,
    keyRecordOf: recordOf,
    usedKeys: used,
    lossOf: (record) => {
      const own = running.find(record.version)?.definition
      return own && KeyChanges.lossSince(record, own)
    },
    consumers: running.consumers,
    convertsEvents,
    awaitsSwitch: (version) => running.number < version && convertsEvents(),
    needsNoRoom: (command) => needsNoRoom(running, command)
  }
}

const hashingOf = (running: RunningVersion): StateHashing => ({
  get version() {
    return running.current.hashing.version
  },
  isReady: () => running.current.held.rules.comparesStates,
  replay: () => running.current.hashing.replay(),
  capture: Effect.suspend(() => running.current.hashing.capture),
  captureSorted: Effect.suspend(() => running.current.hashing.captureSorted),
  capturePresent: Effect.suspend(() => running.current.hashing.capturePresent)
})

const inspectionOf = (running: RunningVersion): Inspection => ({
  command: (bytes) => {
    const entry = VersionEntries.decode(bytes)
    return entry === undefined ? running.current.inspect.command(bytes) : { version: entry.version }
  },
  result: (reply) => running.current.inspect.result?.(reply),
  state: () => running.current.inspect.state()
})

const auditOf = ({ all }: RunningVersion): NonNullable<Service["audit"]> => (report, observe, cluster) => {
  // Observe only the newest version, because a test's invariants are written for its types.
  for (const one of all) one.audit(report, one === all.at(-1) ? observe : undefined, cluster)
  const { held, unstableKey: key } = Arr.lastNonEmpty(all)
  if (key?.isCertain) held.audit?.note(`${key.text}. ${UnstableKeys.cure}`)
}

export const make = (chain: Chain, running: RunningVersion = new RunningVersion(chain)): Service => {
  const warn = (text: string): void => running.current.held.warn(text)
  const contracts = contractsOf(chain)
  const matching = new KeyMatching(
    contracts,
    versionSchemasOf(contracts).convert,
    running.keys,
    keyRecordsOf(chain),
    warn,
    running.replies.isInDoubt
  )
  const { all, apply, consumers, history } = running
  const { levels } = Arr.lastNonEmpty(chain).declared()
  const usesTime = chain.some((definition) => definition.usesTime)
  const hasEvents = chain.some(({ schemas }) => schemas.event !== undefined)
  const answer: Service["query"] = (query) => Effect.sync(() => running.current.answer(query))
  const position = (): Uint8Array => Reply.success(positions.encode(history.index))
  return {
    apply,
    query: PromptQueries.make((query) =>
      Effect.succeed(isPositionQuery(query) ? position() : running.current.answer(query))
    ),
    subscribe: ServedSubscriptions.make(history, answer),
    renumber: (renumbering) =>
      Effect.sync(() => {
        consumers.renumber(renumbering)
        history.renumber(renumbering)
      }),
    snapshot: running.snapshot,
    restore: running.restore,
    limits: () => usesTime || running.current.timers.size > 0 ? running.current.timers.limits() : [],
    ...(levels && { levels }),
    ...admissionOf(running, hasEvents),
    audit: auditOf(running),
    patienceMs: () => running.isSwitching ? switchPatienceMs : 0,
    stateHashing: hashingOf(running),
    inspect: inspectionOf(running),
    nodeHooks: {
      unfitStates: () => Arr.fromNullishOr(running.current.held.unfit.latest),
      onDropped: running.release,
      onWrapped: running.trust.hooks.onWrapped,
      onTitanLevel: (level, index) => {
        running.trust.hooks.onTitanLevel(level, index)
        const rules = rulesAt(level)
        for (const { held } of all) {
          held.rules = rules
          if (rules.checksReplays) held.results ??= new ResultSum()
        }
        if (rules.hasTimersAndEvents) history.advance(index)
        history.publish()
      },
      clocks: [clockOf(running, usesTime)],
      handlers: handlersOf(running),
      stateInHeap: memoryOf(running),
      delivery: deliveryOf(running, chain, matching),
      purity: purityOf(running),
      versions: versionsOf(running),
      versionSchemas: servedSchemasOf(running, chain, matching)
    },
    format: {
      ...all[0].format,
      apply,
      // Also accept a command whose idempotency key is stored. It repeats an earlier call, and must
      // get that call's reply, even if the command's schema has become stricter since.
      isReadable: (command) =>
        running.current.format.isReadable(command) || (running.trust.trustsCommands && isKnownKey(running, command)),
      reread: (command) => running.current.format.reread(command)
    }
  }
}
