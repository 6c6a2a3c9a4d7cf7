/**
 * The transfer of a snapshot to a follower (paper Figure 13): its pieces, repeated requests and
 * restarts.
 */
import type { Canary } from "./canaries.ts"

const transfer = "test/services/node/snapshots/SnapshotSender.test.ts"
const sender = "src/services/node/snapshots/SnapshotSender.ts"
const window = "src/services/node/snapshots/SnapshotWindow.ts"
const receiver = "src/services/node/snapshots/SnapshotReceiver.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "X1a",
    rule: "L7",
    bug: "a sender continues where it left off instead of where the follower asks",
    file: window,
    find: "    this.#next = offset\n",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/SnapshotSender.test.ts", "test/services/RaftNodeSnapshots.test.ts"],
    property: /continues where the follower says/
  },
  {
    id: "X1b",
    rule: "L7",
    bug: "a sender waits forever for a lost piece or answer",
    file: sender,
    find: "maySend ? pausedUntilMs : silentAtMs",
    replace: "maySend ? pausedUntilMs : silentAtMs * 1e6",
    caughtBy: "tests",
    tests: [transfer],
    property: /asks again after silence/
  },
  {
    id: "X1c",
    rule: "L7",
    bug: "a follower that needs a second snapshot gets none because the first transfer is remembered",
    file: sender,
    find: "const isDone = () => !isSnapshotWanted(parts.state(), to) && transfers.delete(to)",
    replace: "const isDone = () => !isSnapshotWanted(parts.state(), to)",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "X1d",
    rule: "L7",
    bug: "a leader that is elected again continues to send in its earlier term",
    file: sender,
    find: "while (isSnapshotWanted(state(), to) && state().term === term) {",
    replace: "while (isSnapshotWanted(state(), to)) {",
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/SnapshotSender.test.ts", "test/services/RaftNodeSnapshots.test.ts"],
    property: /begins anew in a later term/
  },
  {
    id: "X1e",
    rule: "L7",
    bug: "a sender sends only one snapshot file, so a follower that needs a later one waits forever",
    file: sender,
    find: "  while (!isDone()) {",
    replace: "  for (const _ of isDone() ? [] : [1]) {",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "X1f",
    rule: "L7",
    bug: "a follower that has received a whole snapshot is assumed to have installed it",
    file: sender,
    find: `    const { electionTimeoutMsMax, heartbeatIntervalMs } = parts.state().settings
`,
    replace: `    if (outcome === "Received") yield* Effect.never
    const { electionTimeoutMsMax, heartbeatIntervalMs } = parts.state().settings
`,
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "X1g",
    rule: "L7",
    bug: "a leader sends its damaged snapshot repeatedly",
    file: sender,
    find: "if (!isWhole) yield* parts.renew",
    replace: "void isWhole",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /damaged/
  },
  {
    id: "X1h",
    rule: "L7",
    bug: "a damaged snapshot is not written again because it already contains all applied entries",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "return answer(parts, job.taken, take(true))",
    replace: "return answer(parts, job.taken, take(false))",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /damaged/
  },
  {
    id: "X1i",
    rule: "snapshot",
    bug: "an answer to a piece of another file is accepted",
    file: sender,
    find: "if (in_ === term && of.index === last.index && of.term === last.term) return result",
    replace: "if (in_ === term || of.index > 0) return result",
    caughtBy: "tests",
    tests: [transfer],
    property: /sender/
  },
  {
    id: "X1j",
    rule: "snapshot",
    bug: "a sender goes back to a lost piece after every answer that reports it",
    file: window,
    find: "else if (offset !== this.#rewoundTo) {",
    replace: "else {",
    caughtBy: "tests",
    tests: [transfer],
    property: /goes back to a lost piece once/
  },
  {
    id: "X1k",
    rule: "snapshot",
    bug: "heartbeats wait behind a full window of snapshot pieces",
    file: window,
    find: "if (tookMs <= allowedMs) {",
    replace: "if (tookMs <= allowedMs * 1e6) {",
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/SnapshotWindow.test.ts"],
    property: /lets few pieces queue up on a slow link/
  },
  {
    id: "X2a",
    rule: "snapshot",
    bug: "a receiver accepts a piece that leaves a gap",
    file: receiver,
    find: "const isNext = offset === receiving.offset && ",
    replace: "const isNext = offset >= receiving.offset && ",
    caughtBy: "tests",
    tests: [transfer],
    property: /gap/
  },
  {
    id: "X2b",
    rule: "snapshot",
    bug: "a receiver writes a repeated piece twice",
    file: receiver,
    find: "const isNext = offset === receiving.offset && ",
    replace: "const isNext = offset <= receiving.offset && ",
    caughtBy: "tests",
    tests: [transfer],
    property: /twice/
  },
  {
    id: "X2c",
    rule: "snapshot",
    bug: "a receiver continues one snapshot with pieces of another",
    file: receiver,
    find: "[from, term, last.index, last.term, sizeBytes].join",
    replace: "[from, term].join",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "X2d",
    rule: "snapshot",
    bug: "a receiver continues a snapshot of the old leader with pieces from the new one",
    file: receiver,
    find: "[from, term, last.index, last.term, sizeBytes].join",
    replace: "[last.index].join",
    caughtBy: "tests",
    tests: [transfer],
    property: /term/
  },
  {
    id: "X2e",
    rule: "L6",
    bug: "a received snapshot is handed over before it is durable",
    file: receiver,
    find: "const problem = yield* whole.writer.finish\n",
    replace: `this.#parts.offer({ _tag: "SnapshotReceived", from, term, snapshot })
      const problem = yield* whole.writer.finish\n`,
    caughtBy: "simulation",
    property: /^the contract of Storage is kept/
  },
  {
    id: "X2f",
    rule: "snapshot",
    bug: "a damaged snapshot is handed over",
    file: receiver,
    find: "if (problem !== undefined) {",
    replace: "if (problem === \"\") {",
    caughtBy: "tests",
    tests: [transfer],
    property: /damaged/
  },
  {
    id: "X2g",
    rule: "snapshot",
    bug: "pieces from a deposed leader are accepted",
    file: receiver,
    find: "if (request.term < Math.max(node.term, this.partial?.term ?? 0)) return undefined",
    replace: "",
    caughtBy: "tests",
    tests: [transfer],
    property: /deposed/
  },
  {
    id: "X2h",
    rule: "L7",
    bug: "a receiver does not answer an empty piece, so the sender never learns where to continue",
    file: receiver,
    find: "if (!isNext || bytes.length === 0) return expects(receiving.offset)",
    replace: "if (!isNext) return expects(receiving.offset)\n      if (bytes.length === 0) return undefined",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "X2i",
    rule: "V10",
    bug: "the core learns of a snapshot only when it is complete",
    file: receiver,
    find: `      parts.offer({ _tag: "SnapshotPieceReceived", from, term: request.term })\n`,
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/node/snapshots/SnapshotSender.test.ts"],
    property: /core hears/
  }
]
