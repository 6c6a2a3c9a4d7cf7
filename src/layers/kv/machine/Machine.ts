/**
 * The state machine of the key-value store, which takes commands and queries as bytes. It speaks
 * two protocols. The fast path (here also "old" or "text") has only simple operations on text keys.
 * The full path, the protocol of the *coordination store* (here also "new"), adds transactions,
 * leases and watches, and needs feature level 1.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Reply from "../../../services/machine/encoding/Reply.ts"
import type { MemoryUser } from "../../../services/machine/interface/MemoryUse.ts"
import * as PromptQueries from "../../../services/machine/interface/PromptQueries.ts"
import * as TypedMachine from "../../../services/machine/typed/TypedMachine.ts"
import * as Eager from "../../../services/scheduling/Eager.ts"
import * as Steps from "../../../services/scheduling/SlicedWork.ts"
import type { Codec, Committed, ReadContext, StateMachine } from "../../../services/StateMachine.ts"
import { firstLevel, levelMax } from "../../../support/Features.ts"
import * as Protocol from "../fast-path/Protocol.ts"
import * as Wire from "../fast-path/Wire.ts"
import {
  codecs,
  decoded,
  extensionKind,
  isNew,
  laterKind,
  neededLevel,
  replyTo,
  type StoreQuery
} from "../full-path/Messages.ts"
import { permit } from "../rights/Decision.ts"
import { type Scope, unwrap } from "../rights/Scope.ts"
import type { LocalStore } from "../store/LocalStore.ts"
import type { LeaseClock } from "../store/Replica.ts"
import * as Snapshots from "../store/Snapshots.ts"
import { isPart } from "./DatabasePart.ts"
import { StoreOnDisk } from "./DiskUse.ts"
import type { Extension } from "./Extension.ts"
import * as Inspection from "./Inspection.ts"
import * as LocalWork from "./LocalWork.ts"
import type { Quotas } from "./Quotas.ts"
import { renumber } from "./Renumbered.ts"
import { answer, execute, growsStore, write } from "./Requests.ts"
import { roleFor } from "./RequiredRoles.ts"
import { answerGet, applyPut, isPut } from "./ShortRequests.ts"
import * as TextRequests from "./TextRequests.ts"
import { Usage } from "./Usage.ts"

/** Returns the answer with copies of its values. The originals point into the store's memory. */
const toOwn = (answer: Protocol.Answer): Protocol.Answer => {
  switch (answer._tag) {
    case "Found":
      return { ...answer, value: new Uint8Array(answer.value) }
    case "Listed":
      return { ...answer, items: answer.items.map((item) => ({ ...item, value: new Uint8Array(item.value) })) }
    case "Missing":
      return answer
  }
}

/** Returns the typed state machine that serves the protocol of Titan 0.1.0 on `store`. */
export const textMachine = (store: LocalStore) => ({
  apply: (command: Protocol.Command, { index }: Pick<Committed, "index">) =>
    TextRequests.apply(store.state, command, index),
  respond: (query: Protocol.Query) => toOwn(TextRequests.respond(store.state, query)),
  snapshot: store.snapshot,
  restore: store.restore
})

const text = Protocol.encodings

const toReply = <T>({ encode, encodeReply }: Codec<T>, value: T): Uint8Array =>
  encodeReply?.(value) ?? Reply.success(encode(value))

/** Applies puts on the fast path. The revision of each put is the index of its log entry. */
const applyPuts = (store: LocalStore, commands: ReadonlyArray<Committed>): ReadonlyArray<Uint8Array> =>
  commands.map(({ command, index }) => {
    applyPut(store.state, command, index)
    return Wire.replyWritten(index)
  })

function* applyExtended(
  { state }: LocalStore,
  extension: Extension,
  bytes: Uint8Array,
  index: number,
  scope: Scope | undefined
): Steps.Steps<Uint8Array> {
  const command = decoded(extension.commands, bytes)
  if (command === undefined || state.level < extension.levelOf(command)) return Reply.unreadable
  if (scope?.isDenied(state) === true) return Reply.denied
  const start = state.history.endPosition
  const reply = yield* replyTo(extension.execute(state, command, index), state.level, state.pace)
  if (state.pace.isDue(3 * (state.history.endPosition - start))) yield
  return reply
}

/** Applies commands of the coordination store. */
function* applyNew(
  store: LocalStore,
  extension: Extension,
  commands: ReadonlyArray<Committed>
): Steps.Steps<ReadonlyArray<Uint8Array>> {
  const results: Array<Uint8Array> = []
  for (const committed of commands) {
    const { command: given, index } = committed
    const { bytes, scope } = store.state.level < firstLevel.scopedCommands
      ? { bytes: given, scope: undefined }
      : unwrap(given)
    if (bytes[0] === extensionKind) {
      results.push(yield* applyExtended(store, extension, bytes, index, scope))
      continue
    }
    const command = store.state.level < firstLevel.transactions ? undefined : decoded(codecs.command, bytes)
    const inner = command?._tag === "InTimeline" ? command.command : command
    const needed = inner?._tag === "WriteAsEtcd" ? firstLevel.etcdTransactions : 0
    // Below the feature level that the command needs, some servers may be unable to decode it. All
    // servers must give the same result, so this server reports it as unreadable too.
    if (command === undefined || store.state.level < needed) {
      results.push(Reply.unreadable)
      continue
    }
    // Clients may not send `BeginTimeline`, which a leader writes after a creation, restore or
    // recovery. The node refuses it from clients (`isBeginning`), but doesn't recognize it inside
    // the wrapper (`scope`) that the request of a token with limited rights can have. So deny it
    // here.
    if (scope !== undefined && (command._tag === "BeginTimeline" || scope.isDenied(store.state, command))) {
      results.push(Reply.denied)
      continue
    }
    // Publish the earlier changes of this batch now, so that watches see them before the compaction
    // deletes them.
    if (inner?._tag === "Compact") store.publish()
    const result = yield* command._tag === "Write" && isPart(committed, store.state.level)
      ? write(store.state, "Part", command.operation, index)
      : execute(store.state, command, index, scope?.owner)
    results.push(yield* replyTo(result, store.state.level, store.state.pace))
    if (store.state.pace.isDue(1)) yield
  }
  return results
}

/**
 * The ways to apply a command: "put" is the fast path for puts (`ShortRequests.ts`), "text" is for
 * the other commands of Titan 0.1.0, and "new" is for those of the coordination store.
 */
type Kind = "put" | "text" | "new"

const kindOf = (command: Uint8Array): Kind => isPut(command) ? "put" : isNew(command) ? "new" : "text"

interface Run {
  readonly kind: Kind
  readonly commands: ReadonlyArray<Committed>
}

/** Splits a batch where the kind of its commands changes. */
const splitRuns = (commands: ReadonlyArray<Committed>): ReadonlyArray<Run> => {
  const runs: Array<Run> = []
  for (let from = 0, to = 1; from < commands.length; from = to++) {
    const kind = kindOf((commands[from] as Committed).command)
    while (to < commands.length && kindOf((commands[to] as Committed).command) === kind) to++
    runs.push({ kind, commands: commands.slice(from, to) })
  }
  return runs
}

/**
 * Returns the machine's `apply`, in the eager form that runs at once when it is called
 * (`services/scheduling/Eager.ts`). `old` applies the commands of Titan 0.1.0, whose keys are text.
 */
const applying = (store: LocalStore, extension: Extension, old: Pick<StateMachine["Service"], "apply">) => {
  const applyRun = ({ commands, kind }: Run): Effect.Effect<ReadonlyArray<Uint8Array>> => {
    switch (kind) {
      case "put":
        return Effect.succeed(applyPuts(store, commands))
      case "text":
        return old.apply(commands)
      case "new":
        return Steps.begin(applyNew(store, extension, commands))
    }
  }
  return Effect.fnUntracedEager(function*(commands: ReadonlyArray<Committed>) {
    const results: Array<ReadonlyArray<Uint8Array>> = []
    for (const run of splitRuns(commands)) results.push(yield* applyRun(run))
    store.publish()
    return results.length === 1 ? results[0] ?? [] : results.flat()
  })
}

const isOldPut = (command: Uint8Array): boolean => {
  try {
    return Protocol.decodeCommand(command)._tag === "Put"
  } catch {
    return false
  }
}

const growing = (extension: Extension) => (command: Uint8Array): boolean => {
  if (!isNew(command)) return isOldPut(command)
  const { bytes } = unwrap(command)
  const extended = bytes[0] === extensionKind ? decoded(extension.commands, bytes) : undefined
  if (extended !== undefined) return extension.grows(extended)
  const request = decoded(codecs.command, bytes)
  return request !== undefined && growsStore(request)
}

const answerNew = (
  { state }: LocalStore,
  extension: Extension,
  bytes: Uint8Array,
  scope: Scope | undefined,
  clock: LeaseClock | undefined,
  read: ReadContext | undefined
): Effect.Effect<Uint8Array> => {
  const query = state.level < firstLevel.transactions ? undefined : decoded(codecs.query, bytes)
  if (query === undefined) return Effect.succeed(Reply.unreadable)
  if (scope?.isDenied(state, query) === true) return Effect.succeed(Reply.denied)
  function* reply(asked: StoreQuery): Steps.Steps<Uint8Array> {
    return yield* codecs.answer.reply(yield* answer(state, extension, asked, clock, read, scope), state.pace)
  }
  return Steps.begin(reply(query), read?.detach)
}

/**
 * Answers a query of Titan 0.1.0's protocol. A long list yields from time to time, so that it does
 * not block the server.
 */
const answerOld = (
  store: LocalStore,
  bytes: Uint8Array,
  scope: Scope | undefined,
  read: ReadContext | undefined,
  respond: (bytes: Uint8Array) => Uint8Array
): Effect.Effect<Uint8Array> => {
  const short = answerGet(store.state, bytes)
  if (short !== undefined) return Effect.succeed(toReply(text.answer, short))
  const query = bytes[0] === 0 ? decoded(text.query, bytes) : undefined
  return query?._tag !== "List" ? Effect.succeed(respond(bytes)) : Effect.map(
    Steps.begin(TextRequests.list(store.state, query, scope?.keys), read?.detach),
    (answer) => Reply.success(text.answer.encode(answer))
  )
}

const inHeap = (
  store: LocalStore,
  usage: Usage,
  onDisk: StoreOnDisk,
  grows: (command: Uint8Array) => boolean
): MemoryUser => ({
  bytes: () => store.state.bytes,
  copyBytes: () => 0,
  drop: store.dropKeys,
  demandOf: (command, bytesMax) => usage.demandInHeap(command, grows, bytesMax),
  parts: usage.parts,
  // When the history is too large, shrink it to half of the allowed size, so that compactions are
  // rare.
  release: (historyBytes) => store.state.history.bytes <= historyBytes ? Effect.void : onDisk.release(historyBytes / 2)
})

/**
 * Returns the machine of a node. `bytesMax` limits keys, values and history together. `context` is
 * the node's Effect context. If `quotas` is given, `store` must have been created with
 * `quotas.counted`, so that it counts the bytes under each quota.
 */
export const make = (
  store: LocalStore,
  extension: Extension,
  bytesMax: number,
  context: Context.Context<never> = Context.empty(),
  quotas?: Quotas
): StateMachine["Service"] => {
  const { leaseClock, ...localWork } = LocalWork.start(store, extension, context)
  const old = Protocol.wire.serve(textMachine(store))
  // `respond` may return values that point into the store's memory, because the codec copies them.
  const respond = TypedMachine.responding(text, (query) => TextRequests.respond(store.state, query))
  const usage = new Usage(store, bytesMax, extension)
  const grows = growing(extension)
  const onDisk = new StoreOnDisk(store)
  return {
    ...old,
    ...localWork,
    whileLeading: (leader) => onDisk.whileLeading(leader, localWork.whileLeading?.(leader) ?? Effect.never),
    apply: Eager.lazy(applying(store, extension, old)),
    query: PromptQueries.make((query, read) => {
      if (!isNew(query)) return answerOld(store, query, undefined, read, respond)
      const { bytes, scope } = unwrap(query)
      return isNew(bytes)
        ? answerNew(store, extension, bytes, scope, leaseClock, read)
        : answerOld(store, bytes, scope, read, respond)
    }),
    isFullFor: (command) => usage.isFullFor(command, grows),
    limits: () => [...usage.limits(), ...quotas?.limits(store.state) ?? []],
    roleFor,
    nodeHooks: {
      hasFixedRules: true,
      disk: { users: [onDisk], demandOf: (command) => usage.demandOf(command, grows) },
      stateInHeap: inHeap(store, usage, onDisk, grows),
      ...(quotas && { reserveRoom: (command: Uint8Array) => quotas.reserve(store.state, command) }),
      permit: (...given) => permit(extension, ...given),
      changes: store.changes
    },
    stateHashing: Snapshots.hashing(store),
    inspect: Inspection.make(store, extension),
    renumber: (renumbering) => Steps.run(renumber(store.state, renumbering)),
    levels: {
      supported: levelMax,
      neededFor: neededLevel,
      onLevel: store.raiseLevel
    },
    timelines: {
      idIn: (clusterId) => {
        const { timeline } = store.state
        return timeline?.clusterId === clusterId ? timeline.id : undefined
      },
      beganAt: (clusterId) => {
        const { timeline } = store.state
        return timeline?.clusterId === clusterId ? timeline.revision : 0
      },
      begin: (timeline) => codecs.command.encode({ _tag: "BeginTimeline", ...timeline }),
      isBeginning: (command) => command[0] === laterKind && decoded(codecs.command, command)?._tag === "BeginTimeline"
    }
  }
}
