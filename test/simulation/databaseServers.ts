/**
 * The programs of simulated nodes with a database. SQLite runs in this thread, on temporary files.
 * When a node starts, its file is sometimes missing, older or damaged.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Fs from "node:fs"
import { join } from "node:path"
import * as Store from "../../src/features/KeyValueStore.ts"
import { PartWriter } from "../../src/features/sql/pages/ChangedPages.ts"
import * as Machine from "../../src/features/sql/server/Machine.ts"
import { loadLegacy } from "../../src/features/sql/server/Replica.ts"
import type { EarlyCommand, NodeAccess } from "../../src/services/machine/interface/EarlyWork.ts"
import { type Committed, StateMachine } from "../../src/services/StateMachine.ts"
import { StartingNode } from "../../src/testing/cluster/Nodes.ts"
import type { Draws } from "../../src/testing/Draws.ts"
import type { DatabaseHistory } from "./databaseHistory.ts"

// A node with a damaged file looks for the tables of level 3 in it.
await Effect.runPromise(loadLegacy)

/** Ends parts after a few pages, so that small writes are large. Call the result to undo it. */
export const shrinkParts = (pagesMax: number): () => void => {
  const { prototype } = PartWriter
  const original = Object.getOwnPropertyDescriptors(prototype)
  const { add, take } = prototype
  const pages = new WeakMap<PartWriter, number>()
  prototype.add = function(...given) {
    pages.set(this, (pages.get(this) ?? 0) + 1)
    return add.apply(this, given)
  }
  prototype.take = function(...given) {
    pages.delete(this)
    return take.apply(this, given)
  }
  Object.defineProperty(prototype, "isFull", {
    get(this: PartWriter) {
      return (pages.get(this) ?? 0) >= pagesMax
    }
  })
  return () => void Object.defineProperties(prototype, original)
}

const fileEnds = ["", "-wal", "-shm"]

/** Does to the file of a starting node what a power loss, a disk or an operator may do. */
const disturb = (path: string, draws: Draws): void => {
  const replace = (from: string, to: string): void => {
    for (const end of fileEnds) {
      Fs.rmSync(to + end, { force: true })
      if (Fs.existsSync(from + end)) Fs.copyFileSync(from + end, to + end)
    }
  }
  const luck = draws.below(12)
  if (luck === 0) Fs.rmSync(path)
  else if (luck === 1) replace(`${path}.old`, path)
  else if (luck === 2) Fs.rmSync(`${path}-wal`, { force: true })
  else if (luck === 3) {
    Fs.rmSync(`${path}-wal`, { force: true })
    Fs.writeFileSync(path, "damaged".repeat(999))
  } else replace(path, `${path}.old`)
}

/** Lets a leader hand over between two parts of a transaction, at most three times in a run. */
const handingOver = (history: DatabaseHistory, draws: Draws): (node: NodeAccess) => NodeAccess => {
  let left = 3
  return (node) => ({
    ...node,
    append: (entry) =>
      Effect.suspend(() =>
        draws.happens(0.1) && !history.haveFaultsEnded && left-- > 0
          ? Effect.tap(node.append(entry), Effect.forkDetach(node.handOver, { startImmediately: true }))
          : node.append(entry)
      )
  })
}

/** Counts the commits that no node had applied when a command of a later leader took effect. */
const noteNewLeader = ({ coverage, underWay }: DatabaseHistory, { command, term }: Committed): void => {
  underWay.delete(command.join())
  for (const [entry, appendedTerm] of underWay) {
    if (appendedTerm < term && underWay.delete(entry)) coverage.newLeaderDuringCommit++
  }
}

/** Tells the history what a node appends and applies. */
const recorded = (
  history: DatabaseHistory,
  machine: StateMachine["Service"],
  wrap: (node: NodeAccess) => NodeAccess
): StateMachine["Service"] => {
  const { attach, early } = machine.nodeHooks ?? {}
  let node: NodeAccess | undefined
  const appending = ({ append, command }: EarlyCommand): EarlyCommand["append"] => (entry, onEnd) => {
    history.appended(command, entry)
    history.underWay.set(entry.join(), node?.term() ?? 0)
    append(entry, onEnd)
  }
  return {
    ...machine,
    nodeHooks: {
      ...machine.nodeHooks,
      ...(early && { early: { ...early, run: (given) => early.run({ ...given, append: appending(given) }) } }),
      attach: (given) => attach?.(node = wrap(given))
    },
    restore: (...given) => {
      history.coverage.restoredSnapshots++
      return machine.restore(...given)
    },
    apply: (commands) =>
      Effect.suspend(() => {
        const note = history.applying(commands)
        for (const one of commands) noteNewLeader(history, one)
        return Effect.tap(machine.apply(commands), (replies) => Effect.sync(() => note(replies)))
      })
  }
}

/** Returns the programs of the nodes: with the database, and before it was added. */
export const programsOf = (history: DatabaseHistory, draws: Draws, directory: string, files: Scope.Scope) => {
  const wrap = handingOver(history, draws.fork())
  const recording = Layer.effect(StateMachine, StateMachine.useSync((machine) => recorded(history, machine, wrap)))
  // A run never closes its scopes, so `files` ends the connections that are left.
  const database = Layer.effectContext(Effect.gen(function*() {
    const path = join(directory, `${yield* StartingNode}.db`)
    if (Fs.existsSync(path)) {
      history.coverage.restarts++
      disturb(path, draws)
    }
    const scope = yield* Effect.acquireRelease(Scope.fork(files), (own) => Scope.close(own, Exit.void))
    return yield* Layer.buildWithScope(Machine.layer({ path, isInThread: true, transactionIdleMs: 1000 }), scope)
  }))
  return {
    stateMachine: Layer.provide(recording, Store.layerWithMachines({ "sql.shop": database })),
    ...(draws.happens(0.2) ? { earlierStateMachine: Layer.provide(recording, Store.layer) } : {})
  }
}
