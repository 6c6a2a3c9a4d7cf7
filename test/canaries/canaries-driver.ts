/**
 * The five rules of durability (D1 to D5; "Durability is a field" in
 * docs/contributing/internals.md) and the guarantees of the three loops: writes happen in order,
 * each entry is applied once and in order, callers get their own answers, and time never goes back.
 */
import type { Canary } from "./canaries.ts"

const persister = "test/services/node/loops/Persister.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "D1a",
    rule: "D1",
    bug: "messages that promise durability leave before the write has ended",
    file: "src/domain/Step.ts",
    find: `commands.splice(at, 0, { _tag: "Persist", write, then: turn.afterSync })`,
    replace: `const own = turn.afterSync.filter((send) => send.to === after.id)
    const others = turn.afterSync.filter((send) => send.to !== after.id)
    commands.splice(at, 0, { _tag: "Persist", write, then: own }, ...others)`,
    caughtBy: "simulation",
    property: /^RequestVote waits for the disk \(L6, V1\)/
  },
  {
    id: "D1b",
    rule: "D1",
    bug: "entries are sent to the followers only after the leader's own write",
    file: "src/domain/Pipeline.ts",
    find: "Turn.send(turn, to, silences",
    replace: "Turn.sendAfterSync(turn, to, silences",
    caughtBy: "tests",
    tests: ["test/domain/ReplicationCommit.test.ts"],
    property: /entries leave for the followers while the leader's own write is under way/
  },
  {
    id: "D1c",
    rule: "D1",
    bug: "writes to the log are not synced",
    file: "src/layers/storage/wal/File.ts",
    find: "const synchronously = O_RDWR | (isSynchronous ? O_DSYNC : 0)",
    replace: "const synchronously = O_RDWR",
    caughtBy: "tests",
    tests: ["test/layers/storage/StorageFile.test.ts"],
    property: /acknowledges after one write and one sync/
  },
  {
    id: "D2a",
    rule: "D2",
    bug: "a promise without a write of its own does not wait for earlier writes",
    file: "src/domain/Step.ts",
    find: "if (!isEmptyWrite(write) || turn.afterSync.length > 0) {",
    replace: `if (isEmptyWrite(write)) commands.push(...turn.afterSync)
  else {`,
    caughtBy: "simulation",
    property: /^AppendEntriesResponse waits for the disk \(L6, V1\)/
  },
  {
    id: "D2b",
    rule: "D2",
    bug: "a barrier overtakes pending writes",
    file: "src/services/node/loops/Persister.ts",
    find: "if (outstanding === 0 && isEmptyWrite(write)) return releaseAll(then)",
    replace: "if (isEmptyWrite(write)) return releaseAll(then)",
    caughtBy: "simulation",
    property: /^(?:a match is durable first|Durability|no defects)/
  },
  {
    id: "D3a",
    rule: "D3",
    bug: "a node's messages to itself are sent to the network",
    file: "src/services/node/loops/Interpreter.ts",
    find: "if (command.to !== parts.id) return parts.transport.sendNow(command.to, command.message)\n",
    replace: "if (command.to !== undefined) return parts.transport.sendNow(command.to, command.message)\n",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "D4a",
    rule: "D4",
    bug: "after merged writes, only the messages of the last one are sent",
    file: "src/services/node/loops/Persister.ts",
    find: "group.values()",
    replace: "group.slice(-1).values()",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "D4b",
    rule: "D4",
    bug: "a merged write keeps entries that a later part of it truncated",
    file: "src/domain/Command.ts",
    find: "while (entries.length > 0 && (entries[entries.length - 1]?.index ?? 0) >= start) entries.pop()",
    replace: "const held = entries.length === 0 ? start - 1 : entries[entries.length - 1]?.index ?? 0",
    caughtBy: "tests",
    tests: ["test/domain/CommandWrites.test.ts"],
    property: /a merged write leaves the same disk/
  },
  {
    id: "D4c",
    rule: "D4",
    bug: "a merged write contains only the entries of its last part",
    file: "src/domain/Command.ts",
    find: "for (const write of withEntries) {",
    replace: "for (const write of withEntries.slice(-1)) {",
    caughtBy: "simulation",
    property: /^(?:Durability|an entry that counts as matched|the contract of Storage is kept|Liveness|Log Matching)/
  },
  {
    id: "D5a",
    rule: "D5",
    bug: "writes of a group are merged in the wrong order",
    file: "src/services/node/loops/Persister.ts",
    find: "mergeWrites(group.map((job) => job.write))",
    replace: "mergeWrites(group.map((job) => job.write).toReversed())",
    caughtBy: "simulation",
    property: /^a (?:vote|term|match) is durable/
  },
  {
    id: "D5b",
    rule: "D5",
    bug: "messages that wait for writes are sent in the wrong order",
    file: "src/services/node/loops/Persister.ts",
    find: "group.values()",
    replace: "group.toReversed().values()",
    caughtBy: "tests",
    tests: [persister],
    property: /releases in order only after it/
  },
  {
    id: "P1c",
    rule: "persist",
    bug: "the first of three merged writes is lost",
    file: "src/domain/Command.ts",
    find: "const withEntries = writes.filter((write) => write.entries.length > 0)",
    replace:
      "const withEntries = writes.filter((write, i) => write.entries.length > 0 && (i > 0 || writes.length < 3))",
    caughtBy: "simulation",
    property: /^(?:the contract of Storage is kept|a match is durable first)/
  },
  {
    id: "P1a",
    rule: "persist",
    bug: "the persist loop sends the waiting messages before it writes",
    file: "src/services/node/loops/Persister.ts",
    find: "Effect.suspend(() => storage.persist(write))",
    replace: "Effect.andThen(releaseAll(group.flatMap((job) => job.then.splice(0))), () => storage.persist(write))",
    caughtBy: "simulation",
    property: /^a (?:vote|term|match) is durable/
  },
  {
    id: "P1b",
    rule: "persist",
    bug: "the interpreter sends the promises of a write immediately",
    file: "src/services/node/loops/Interpreter.ts",
    find: "return persister.submit(command.write, command.then)",
    replace: `return Effect.andThen(
        persister.submit(command.write, []),
        Effect.forEach(command.then, release(parts), { discard: true })
      )`,
    caughtBy: "simulation",
    property: /^a (?:vote|term|match) is durable/
  },
  {
    id: "A1a",
    rule: "apply",
    bug: "the last entry of a batch is applied again before the next one",
    file: "src/services/node/apply/Applier.ts",
    find: "      const applied = yield* applyBatch(parts, last, to, level)\n",
    replace: `      yield* applyBatch(parts, { ...last, index: last.index - 1 }, last.index, level)
      const applied = yield* applyBatch(parts, last, to, level)
`,
    caughtBy: "simulation",
    property: /^entries are applied in order, each once/
  },
  {
    id: "A1b",
    rule: "apply",
    bug: "the first of several committed entries is skipped",
    file: "src/services/node/apply/Applier.ts",
    find: "yield* applyBatch(parts, last, to, level)",
    replace: "yield* applyBatch(parts, { ...last, index: Math.min(last.index + 1, to - 1) }, to, level)",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|Liveness)/
  },
  {
    id: "A1e",
    rule: "apply",
    bug: "no node ever applies one of the entries",
    file: "src/services/node/apply/EntryBatch.ts",
    find: "= this.#admit(entries[at] as Entry, at)",
    replace: "= entries[at]?.index === 7 ? undefined : this.#admit(entries[at] as Entry, at)",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|a command of a session is executed once)/
  },
  {
    id: "A1c",
    rule: "apply",
    bug: "a read is answered before the entries that it must see are applied",
    file: "src/services/node/reads/WaitingReads.ts",
    find: "const ready = this.#reads.filter((read) => read.index <= lastApplied)",
    replace: "const ready = this.#reads",
    caughtBy: "simulation",
    property: /^(?:Linearizability|Revisions rise|a stale answer)/
  },
  {
    id: "C1a",
    rule: "callers",
    bug: "callers of one batch get each other's results",
    file: "src/services/node/apply/EntryBatch.ts",
    find: "return this.#resultAt(result)",
    replace: "return this.#resultAt(this.#executed.length - 1 - result)",
    caughtBy: "simulation",
    property: /^(?:Linearizability|Revisions rise)/
  },
  {
    id: "C1b",
    rule: "callers",
    bug: "all proposals of a batch are filed under the index of the first one",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: "const index = next++",
    replace: "const index = first.index",
    caughtBy: "simulation",
    property: /^(?:Linearizability|Revisions rise|a retry gets the first answer)/
  },
  {
    id: "C1c",
    rule: "callers",
    bug: "a caller that reuses its buffer changes the command it proposed",
    file: "src/services/node/RequestStages.ts",
    find: "for (const proposal of proposals) proposal.bytes = copy(proposal.bytes)",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeRobustness.test.ts"],
    property: /changes no command that it has proposed/
  },
  {
    id: "C1d",
    rule: "callers",
    bug: "a node that has stopped completes its current turn",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "isClosed ? Effect.never : interpret(command)",
    replace: "interpret(command)",
    caughtBy: "tests",
    tests: ["test/services/node/loops/TurnLoop.test.ts"],
    property: /ends where the node stops/
  },
  {
    id: "T1a",
    rule: "turn",
    bug: "deadlines follow the wall clock",
    file: "src/services/node/MainLoops.ts",
    find: "const now = (): number => monotonicMs(clock)",
    replace: "const now = () => clock.currentTimeMillisUnsafe()",
    caughtBy: "simulation",
    property:
      /^(?:term, log and leader stickiness decide a pre-vote|only the events of rule V10|the log's time continues|Liveness)/
  },
  {
    id: "T1b",
    rule: "turn",
    bug: "after a pause of the process, time advances before the waiting messages are handled",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "for (const event of first) yield event",
    replace: "if (isDue) yield ticked\n    for (const event of first) yield event",
    caughtBy: "tests",
    tests: ["test/services/node/loops/TurnLoop.test.ts"],
    property: /reports the time after the events that arrived/
  },
  {
    id: "T2a",
    rule: "L10",
    bug: "proposals wait for a stalled disk, no matter how many bytes they hold",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "if (held.isFull || !isLeader(state)) return true",
    replace: "if (!isLeader(state)) return true",
    caughtBy: "tests",
    tests: ["test/services/node/loops/TurnLoop.test.ts"],
    property: /wait no more once they are many bytes/
  },
  {
    id: "T2b",
    rule: "turn",
    bug: "proposals may wait for a commit without a time limit",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "(state.commitIndex === state.log.lastIndex || nowMs >= proposedMs + heldMsMax)",
    replace: "state.commitIndex === state.log.lastIndex",
    caughtBy: "tests",
    tests: ["test/services/node/loops/TurnLoop.test.ts"],
    property: /but not for long/
  },
  {
    id: "T2c",
    rule: "turn",
    bug: "proposals that wait for the disk are not sent when it becomes idle",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "if (!held.isEmpty) offer(ticked)",
    replace: "if (held.isFull) offer(ticked)",
    caughtBy: "tests",
    tests: ["test/services/node/loops/TurnLoop.test.ts"],
    property: /wait while the disk is busy/
  },
  {
    id: "T2d",
    rule: "turn",
    bug: "a follower refuses proposals only when its disk is idle",
    file: "src/services/node/loops/TurnLoop.ts",
    find: "if (held.isFull || !isLeader(state)) return true",
    replace: "if (held.isFull) return true",
    caughtBy: "tests",
    tests: ["test/services/node/loops/TurnLoop.test.ts"],
    property: /go to the core at once on a server that does not lead/
  },
  {
    id: "W1a",
    rule: "L10",
    bug: "sending stops at the limit of unanswered messages although no answer was requested",
    file: "src/layers/peer/messages/SendWindow.ts",
    find: "return !this.#isAsked\n      || (this",
    replace: "return (this",
    caughtBy: "tests",
    tests: ["test/layers/peer/messages/SendWindow.test.ts"],
    property: /never waits for an acknowledgement that was not requested/
  },
  {
    id: "W1b",
    rule: "L10",
    bug: "an answer also confirms batches that were sent after it was requested",
    file: "src/layers/peer/messages/SendWindow.ts",
    find: "this.#unanswered = this.#unasked",
    replace: "this.#unanswered = none",
    caughtBy: "tests",
    tests: ["test/layers/peer/messages/SendWindow.test.ts"],
    property: /never waits for an acknowledgement/
  }
]
