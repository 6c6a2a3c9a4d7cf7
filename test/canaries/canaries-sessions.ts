/**
 * Sessions (thesis §6.3, rules R4 and R5): bugs that execute a command twice, never or after its
 * session has expired, or with different results on different servers.
 */
import type { Canary } from "./canaries.ts"

const sessions = "src/domain/Session.ts"
const content = "src/services/snapshot-content/SessionContent.ts"
const client = "src/services/client/ClientSession.ts"
const directed = "test/domain/Session.test.ts"
const retried = `return typeof answer === "number" ? this.#results[answer] : answer`

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "R4s1",
    rule: "R4",
    bug: "a retried command is executed again",
    file: sessions,
    find: `if (known !== undefined) return known`,
    replace: "",
    caughtBy: "simulation",
    property: /^a command of a session is executed once/
  },
  {
    id: "R4s2",
    rule: "R4",
    bug: "an executed command is recorded only for the next batch",
    file: "src/services/node/apply/EntryBatch.ts",
    find: "const answer = this.#sessions.admit(payload.sequenced, payload.timeMs, at)",
    replace: `const answer = this.#entries[at - 1]?.payload._tag === "SessionCommand"
          ? new (this.#sessions.constructor as any)(this.#sessions.save()).admit(payload.sequenced, payload.timeMs, at)
          : this.#sessions.admit(payload.sequenced, payload.timeMs, at)`,
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "R4s3",
    rule: "R4",
    bug: "commands with the same number in different sessions count as one command",
    file: sessions,
    find: "const session = this.#use(id)\n",
    replace: "const session = this.#use(id) && [...this.#sessions.values()][0]\n",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "R4s4",
    rule: "R4",
    bug: "a command whose answer the client has confirmed may be executed again",
    file: sessions,
    find: `if (sequence < session.firstKept) return "Expired"`,
    replace: "",
    caughtBy: "simulation",
    property: /^a command of a session is executed once/
  },
  {
    id: "R4s5",
    rule: "R4",
    bug: "one answer too many is deleted",
    file: sessions,
    find: "Math.min(firstUnanswered, sequence)",
    replace: "Math.min(firstUnanswered + 1, sequence)",
    caughtBy: "simulation",
    property:
      /^(?:a command of a session is executed once|a snapshot has the sessions|the log alone decides when a session expires)/
  },
  {
    id: "R4s6",
    rule: "R4",
    bug: "a command may declare itself as answered",
    file: sessions,
    find: "Math.min(firstUnanswered, sequence)",
    replace: "firstUnanswered",
    caughtBy: "tests",
    tests: [directed],
    property: /keeps its answer even if its client claims/
  },
  {
    id: "R4s7",
    rule: "R4",
    bug: "the number of stored answers has no limit",
    file: sessions,
    find: ", sequence - answersMax + 1)",
    replace: ")",
    caughtBy: "tests",
    tests: [directed],
    property: /more than the window behind the latest/
  },
  {
    id: "R4s8",
    rule: "R4",
    bug: "a retry gets the result of another command of its batch",
    file: "src/services/node/apply/EntryBatch.ts",
    find: "payload.sequenced, this.#resultAt(result)",
    replace: "payload.sequenced, this.#resultAt(results.length - 1 - result)",
    caughtBy: "simulation",
    property: /^(?:a retry gets the first answer|a snapshot has the sessions)/
  },
  {
    id: "R4s9",
    rule: "R4",
    bug: "a retry gets no result, as if it were not a command",
    file: "src/services/node/apply/EntryBatch.ts",
    find: retried,
    replace: "return undefined",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "R4s10",
    rule: "R4",
    bug: "a retry is answered with SessionExpired",
    file: "src/services/node/apply/EntryBatch.ts",
    find: retried,
    replace: `return "SessionExpired"`,
    caughtBy: "simulation",
    property: /^the log alone decides when a session expires \(R5\)/
  },
  {
    id: "R4s11",
    rule: "R4",
    bug: "a snapshot contains no stored answers",
    file: sessions,
    find: "answers: Array.from(answers, ([sequence, answer]) => ({ sequence, result: resultOf(answer) }))",
    replace:
      "answers: Array.from(answers, ([sequence, answer]) => ({ sequence, result: resultOf(answer) })).slice(0, 0)",
    caughtBy: "simulation",
    property: /^a snapshot has the sessions that follow from the log \(R5\)/
  },
  {
    id: "R4s12",
    rule: "R4",
    bug: "a server that restores a snapshot loses all sessions",
    file: "src/services/node/apply/Applier.ts",
    find: "sessions: yield* decodeSessions(saved),",
    replace: "sessions: saved.timeMs < 0 ? yield* decodeSessions(saved) : new Sessions(),",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|a snapshot has the sessions|a command of a session)/
  },
  {
    id: "R4s13",
    rule: "R4",
    bug: "a server that installs a leader's snapshot keeps its old sessions",
    file: "src/services/node/apply/Applier.ts",
    find: "    ;({ last, level, sessions } = restored)\n",
    replace: "    ;({ last, level } = restored)\n",
    caughtBy: "simulation",
    property: /^(?:entries are applied in order, each once|a snapshot has the sessions|a command of a session)/
  },
  {
    id: "R4s14",
    rule: "R4",
    bug: "a session changes after a snapshot has captured it",
    file: sessions,
    find: "if (known.captures === this.#captures) return known",
    replace: "if (known.captures >= 0) return known",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "R4s15",
    rule: "R4",
    bug: "a restored session accepts commands whose answers the client has already confirmed",
    file: content,
    find: "writeU48(view, 16, firstKept)",
    replace: "writeU48(view, 16, firstKept * 0 + 1)",
    caughtBy: "simulation",
    property: /^a snapshot has the sessions that follow from the log \(R5\)/
  },
  {
    id: "R4s16",
    rule: "R4",
    bug: "commands of a session are proposed without their session",
    file: "src/services/node/requests/CommandRegistration.ts",
    find: "ownEntries.voided(taken), sequenced }",
    replace: "ownEntries.voided(taken), sequenced: undefined }",
    caughtBy: "simulation",
    property: /^a retry gets the first answer \(R4\)/
  },
  {
    id: "R4s17",
    rule: "R4",
    bug: "a command of an expired session gets an empty answer",
    file: "src/services/node/apply/EntryBatch.ts",
    find: `return "SessionExpired"`,
    replace: "return new Uint8Array(0)",
    caughtBy: "simulation",
    property: /^a retry gets the first answer \(R4\)/
  },
  {
    id: "R4s18",
    rule: "R4",
    bug: "a stored answer shares memory that the state machine reuses",
    file: "src/services/machine/decorators/OwnedResults.ts",
    find: "results.map(copy)",
    replace: "results",
    caughtBy: "tests",
    tests: ["test/services/machine/decorators/OwnedResults.test.ts"],
    property: /keeps the answer to a command of a session/
  },
  {
    id: "R4s19",
    rule: "R4",
    bug: "in a batch that is partly retried, a retry gets the result of a later command",
    file: "src/services/node/apply/EntryBatch.ts",
    find: retried,
    replace: "return answer",
    caughtBy: "tests",
    tests: ["test/services/node/apply/EntryBatch.test.ts"],
    property: /partly retried/
  },
  {
    id: "R4s20",
    rule: "R4",
    bug: "the size of an answer counts twice if its command is retried in the same batch",
    file: sessions,
    find: `typeof session.answers.get(sequence) !== "number"`,
    replace: "!session.answers.has(sequence)",
    caughtBy: "tests",
    tests: ["test/services/node/apply/EntryBatch.test.ts"],
    property: /however the log is cut/
  },
  {
    id: "R4t9",
    rule: "R4",
    bug: "a client numbers a batch that is partly retried as if it had no gaps",
    file: client,
    find: "session: place.id, sequence,",
    replace: "session: place.id, sequence: items[0]!.sequence + items.findIndex((one) => one.sequence === sequence),",
    caughtBy: "tests",
    tests: ["test/services/client/ClientSession.test.ts"],
    property: /partly retried/
  },
  {
    id: "R4t1",
    rule: "R4",
    bug: "a client repeats a command in its next session although it may have been applied",
    file: client,
    find: "if (item.isUnknown) return settled(new SessionExpired())",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/client/ClientSession.test.ts"],
    property: /ends a command that it may have executed|does not allow another attempt/
  },
  {
    id: "R4t2",
    rule: "R4",
    bug: "a client treats a command as not applied when its answer is lost",
    file: client,
    find: "        item.isUnknown = true\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/client/ClientSession.test.ts"],
    property: /ends a command that it may have executed|does not allow another attempt/
  },
  {
    id: "R4t3",
    rule: "R4",
    bug: "a client gives a command a new number when it retries it",
    file: client,
    find: "return item.place === current",
    replace: "item.place.end(item.sequence)",
    caughtBy: "simulation",
    property: /^(?:Linearizability|Revisions rise|a command is applied at most once)/
  },
  {
    id: "R4t4",
    rule: "R4",
    bug: "a client confirms all answers except the last",
    file: client,
    find: "place?.firstUnanswered ?? 1",
    replace: "items[items.length - 1]?.sequence ?? 1",
    caughtBy: "tests",
    tests: ["test/services/client/ClientSession.test.ts"],
    property: /./
  },
  {
    id: "R4u1",
    rule: "R4",
    bug: "stored answers are trimmed after every batch, although batches differ between servers",
    file: "src/services/node/apply/EntryBatch.ts",
    find: ".index % trimEvery === 0) this.#sessions.trim()",
    replace: ".index > 0) this.#sessions.trim()",
    caughtBy: "tests",
    tests: ["test/services/snapshot-content/SessionContentBytes.test.ts"],
    property: /are the same on a server that applies the log one by one/
  },
  {
    id: "R4u2",
    rule: "R4",
    bug: "a batch crosses an index at which stored answers are trimmed",
    file: "src/services/node/apply/Applier.ts",
    find: ", entriesMaxAfter(last.index))",
    replace: ")",
    caughtBy: "tests",
    tests: ["test/services/snapshot-content/SessionContentBytes.test.ts"],
    property: /are the same on a server that applies the log one by one/
  },
  {
    id: "R4t5",
    rule: "R4",
    bug: "a client reports a change as not applied because a retry was refused",
    file: "src/services/client/ClientCall.ts",
    find: "if (failure._tag === \"ChangeRefused\" && !mayBeDone) return yield* failure",
    replace: "if (failure._tag === \"ChangeRefused\") return yield* failure",
    caughtBy: "tests",
    tests: ["test/services/client/RequestBatcherEnd.test.ts"],
    property: /has an unknown outcome/
  },
  {
    id: "R4t6",
    rule: "R4",
    bug:
      "a client reports a command as too large, and so not applied, although an earlier attempt may have been applied",
    file: client,
    find: "settled(item.isUnknown ? new OutcomeUnknown() : failure)",
    replace: "settled(failure)",
    caughtBy: "tests",
    tests: ["test/services/client/ClientSession.test.ts"],
    property: /another may have taken it before/
  },
  {
    id: "R4t7",
    rule: "R4",
    bug: "a request that a stopping server interrupts is reported as not applied",
    file: "src/server/api/ResponseHeaders.ts",
    find: "  if (response.status !== 503 || response.body._tag !== \"Empty\") return Effect.succeed(response)",
    replace: "  if (response.status !== 0) return Effect.succeed(response)",
    caughtBy: "tests",
    tests: ["test/server/api/KeyValueHttpStopping.test.ts"],
    property: /is answered 504 OutcomeUnknown/
  },
  {
    id: "R4t8",
    rule: "R4",
    bug: "a leader whose state is full refuses a retried command, although it was applied",
    file: "src/services/node/requests/CommandAdmission.ts",
    find: "if (isRetry(parts, state, sequenced)) {",
    replace: "if (isRetry(parts, state, sequenced) && parts.machine.isFullFor?.(command) !== true) {",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeStoreFull.test.ts"],
    property: /gives a retried command its first answer/
  }
]
