/**
 * Stability (rules V8 to V11, L9, L12, L13): bugs that depose working leaders, keep failed ones in
 * office or delay elections.
 */
import type { Canary } from "./canaries.ts"

const prevote = "test/domain/ElectionPreVote.test.ts"
const waits = "test/domain/DiskWaits.test.ts"
const monitor = "test/services/node/stalls/DiskMonitor.test.ts"
const settings = { caughtBy: "tests", tests: [prevote], property: /all three are on unless switched off/ } as const

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "V8a",
    rule: "V8",
    bug: "pre-vote is off by default",
    file: "src/domain/Settings.ts",
    find: "preVote: true",
    replace: "preVote: false",
    ...settings
  },
  {
    id: "V8b",
    rule: "V8",
    bug: "check-quorum is off by default",
    file: "src/domain/Settings.ts",
    find: "checkQuorum: true",
    replace: "checkQuorum: false",
    ...settings
  },
  {
    id: "V8c",
    rule: "V8",
    bug: "leader stickiness is off by default",
    file: "src/domain/Settings.ts",
    find: "leaderStickiness: true",
    replace: "leaderStickiness: false",
    ...settings
  },
  {
    id: "V8d",
    rule: "V8",
    bug: "a vote request disturbs a follower that hears its leader",
    file: "src/domain/Step.ts",
    find: "if (isUnwanted && Election.believesInLeader(state, turn.nowMs)) return state",
    replace: "",
    caughtBy: "simulation",
    property: /^a server that hears a leader does not help to replace it \(V8\)/
  },
  {
    id: "V8e",
    rule: "V8",
    bug: "a pre-vote is granted although the voter hears its leader",
    file: "src/domain/Election.ts",
    find: "    && !believesInLeader(state, turn.nowMs)\n",
    replace: "",
    caughtBy: "simulation",
    property: /^term, log and leader stickiness decide a pre-vote, and nothing else \(V4, V5, V8\)/
  },
  {
    id: "V8f",
    rule: "V8",
    bug: "a restarted server forgets its promise to the leader",
    file: "src/domain/NodeState.ts",
    find: "? nowMs : nowMs + settings.electionTimeoutMsMin",
    replace: "? nowMs : nowMs",
    caughtBy: "simulation",
    property: /^term, log and leader stickiness decide a pre-vote, and nothing else \(V4, V5, V8\)/
  },
  {
    id: "V8g",
    rule: "V8",
    bug: "a leader grants pre-votes because it hears no other leader",
    file: "src/domain/Election.ts",
    find: "(isLeader(state) || nowMs < state.leaseUntilMs)",
    replace: "nowMs < state.leaseUntilMs",
    caughtBy: "simulation",
    property: /^term, log and leader stickiness decide a pre-vote, and nothing else \(V4, V5, V8\)/
  },
  {
    id: "V9a",
    rule: "V9",
    bug: "a leader without contact to any follower stays in office",
    file: "src/domain/Replication.ts",
    find: "      return becomeFollower(state, undefined, turn)\n",
    replace: "      void 0\n",
    caughtBy: "simulation",
    property: /^a leader steps down once it has heard no majority for an election timeout, and not before \(V9\)/
  },
  {
    id: "V9b",
    rule: "V9",
    bug: "a leader that steps down without a majority increases its term",
    file: "src/domain/Replication.ts",
    find: "return becomeFollower(state, undefined, turn)\n",
    replace: "return { ...becomeFollower(state, undefined, turn), term: state.term + 1, votedFor: undefined }\n",
    caughtBy: "simulation",
    property: /^a leader that steps down stays in its term \(V9\)/
  },
  {
    id: "V9c",
    rule: "V9",
    bug: "contact with one of many followers keeps a leader in office",
    file: "src/domain/Replication.ts",
    find: `  Quorum.reachedByQuorum(
    state.configuration.latest,
    (id) => id === state.id ? nowMs : `,
    replace: `  ((_: unknown, valueOf: (id: string) => number) =>
    Math.max(...state.configuration.latest.voters.filter((id) => id !== state.id).map(valueOf)))(
    state.configuration.latest,
    (id) => id === state.id ? nowMs : `,
    caughtBy: "simulation",
    property: /^a leader steps down once it has heard no majority for an election timeout, and not before \(V9\)/
  },
  {
    id: "V9d",
    rule: "V9",
    bug: "sending a heartbeat counts as contact",
    file: "src/domain/Pipeline.ts",
    find: "return { ...state, role: { ...state.role, announceMs: Infinity, readTargets: undefined } }",
    replace:
      `const progress = [...state.role.progress].map(([id, known]) => [id, { ...known, lastContactMs: turn.nowMs }] as const)
  return { ...state, role: { ...state.role, progress: new Map(progress), announceMs: Infinity, readTargets: undefined } }`,
    caughtBy: "simulation",
    property: /^a leader steps down once it has heard no majority for an election timeout, and not before \(V9\)/
  },
  {
    id: "V10a",
    rule: "V10",
    bug: "AppendEntries from an old leader postpones the election",
    file: "src/domain/Step.ts",
    find: `result: { _tag: "Stale" } })\n      return state`,
    replace: `result: { _tag: "Stale" } })
      return isLeader(state) ? state : { ...state, deadlineMs: turn.nowMs + state.settings.electionTimeoutMsMax }`,
    caughtBy: "simulation",
    property: /^only the events of rule V10 postpone an election \(V10\)/
  },
  {
    id: "V10b",
    rule: "V10",
    bug: "a denied vote postpones the election",
    file: "src/domain/Election.ts",
    find: "Turn.send(turn, from, response)\n    return SplitVotes.onCandidate(state, from, turn.nowMs)",
    replace: "Turn.send(turn, from, response)\n    return withElectionDeadline(state, turn.nowMs)",
    caughtBy: "simulation",
    property: /^only the events of rule V10 postpone an election \(V10\)/
  },
  {
    id: "V10c",
    rule: "V10",
    bug: "any message postpones the election",
    file: "src/domain/Step.ts",
    find: "return onReceived(state, event, turn)",
    replace: `return isLeader(state)
        ? onReceived(state, event, turn)
        : onReceived(
          { ...state, deadlineMs: turn.nowMs + state.settings.electionTimeoutMsMin }, event, turn)`,
    caughtBy: "simulation",
    property: /^a pre-vote changes nothing at the voter \(V5\)/
  },
  {
    id: "V10d",
    rule: "V10",
    bug: "the election timeout is drawn only once",
    file: "src/domain/NodeState.ts",
    find: "random: drawn.state }",
    replace: "random: state.random }",
    caughtBy: "simulation",
    property: /^every election timeout is drawn anew \(V10\)/
  },
  {
    id: "V10e",
    rule: "V10",
    bug: "the election timeout is the same on every server",
    file: "src/domain/NodeState.ts",
    find: "deadlineMs: nowMs + drawn.value",
    replace: "deadlineMs: nowMs + state.settings.electionTimeoutMsMin",
    caughtBy: "simulation",
    property: /^every election timeout is drawn anew \(V10\)/
  },
  {
    id: "V10f",
    rule: "V10",
    bug: "a repeated vote request postpones the election again",
    file: "src/domain/Election.ts",
    find: "if (repeated) return state\n",
    replace: "\n",
    caughtBy: "simulation",
    property: /^only the events of rule V10 postpone an election \(V10\)/
  },
  {
    id: "V10g",
    rule: "V10",
    bug: "a follower that hears its leader still starts an election",
    file: "src/domain/RoleChange.ts",
    find: "NodeState =>\n  withElectionDeadline(",
    replace: "NodeState =>\n  ((next: NodeState, ..._: Array<unknown>): NodeState => next)(",
    caughtBy: "simulation",
    property: /^a leader that is heard postpones the election \(V10\)/
  },
  {
    id: "L9a",
    rule: "L9",
    bug: "a leader whose disk has stalled stays in office",
    file: "src/domain/Replication.ts",
    find: "return durableIndex < state.commitIndex ?",
    replace: "return durableIndex < 0 ?",
    caughtBy: "simulation",
    property: /^a leader with a stalled disk steps down if the others commit without it/
  },
  {
    id: "L9b",
    rule: "L9",
    bug: "the duration of disk writes is not measured",
    file: "src/services/node/loops/Persister.ts",
    find: "writingSinceMs = now()",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/node/loops/Persister.test.ts"],
    property: /reports when the current write began/
  },
  {
    id: "L9c",
    rule: "L9",
    bug: "a leader whose state machine has stalled stays in office",
    file: "src/domain/Transfer.ts",
    find: "best(state, turn.nowMs) === undefined ? state : becomeFollower(state, undefined, turn)",
    replace: "best(state, -Infinity) === undefined ? state : state",
    caughtBy: "simulation",
    property: /^a leader with a stalled state machine steps down if another server could lead/
  },
  {
    id: "L9d",
    rule: "L9",
    bug: "a server whose state machine has stalled becomes a candidate",
    file: "src/domain/Election.ts",
    find: "turn.nowMs < AdaptiveTimeouts.electionDeadlineMs(state) ? state : standBy(state, turn)",
    replace: "turn.nowMs < AdaptiveTimeouts.electionDeadlineMs(state) ? state : onElectionTimeout(state, turn)",
    caughtBy: "tests",
    tests: ["test/services/node/stalls/ApplyMonitor.test.ts"],
    property: /no server stands for election until one of them continues/
  },
  {
    id: "L9e",
    rule: "L9",
    bug: "a state machine that is always slow deposes every leader",
    file: "src/services/node/stalls/ApplyMonitor.ts",
    find: "Math.min(2 * this.#longestMs, patienceMsMax)",
    replace: "Math.min(0 * this.#longestMs, patienceMsMax)",
    caughtBy: "tests",
    tests: ["test/services/node/stalls/ApplyMonitor.test.ts"],
    property: /costs the cluster a leader the first time, and none afterwards/
  },
  {
    id: "L12a",
    rule: "L12",
    bug: "a server that stores nothing may become the successor",
    file: "src/domain/Transfer.ts",
    find: "if (DiskWaits.isStalled(state, id, nowMs)) return false",
    replace: "",
    caughtBy: "tests",
    tests: [waits],
    property: /cannot take over the leadership/
  },
  {
    id: "L12b",
    rule: "L12",
    bug: "a change of members counts on a server that stores nothing",
    file: "src/domain/Membership.ts",
    find: "heard.length - stalled.length >= needed",
    replace: "heard.length >= needed",
    caughtBy: "tests",
    tests: [waits],
    property: /a healthy voter beside it may not/
  },
  {
    id: "L12c",
    rule: "L12",
    bug: "the status counts on a server that stores nothing",
    file: "src/services/status/NodeStatus.ts",
    find: "notStoring.length === 0 ?",
    replace: "notStoring.length >= 0 ?",
    caughtBy: "tests",
    tests: [monitor],
    property: /counts in neither the status nor the metric/
  },
  {
    id: "L13a",
    rule: "L13",
    bug: "a leader with a slow disk stays in office",
    file: "src/domain/DiskWaits.ts",
    find: "role.slowSpell?.hasLasted === true",
    replace: "false",
    caughtBy: "tests",
    tests: [monitor],
    property: /hands over once/
  },
  {
    id: "L13b",
    rule: "L13",
    bug: "a leader hands over although all disks are slow",
    file: "src/domain/DiskWaits.ts",
    find: " && tookMs(state, id) <= othersMsMax",
    replace: "",
    caughtBy: "tests",
    tests: [waits],
    property: /unless a majority of others is faster/
  },
  {
    id: "L13c",
    rule: "L13",
    bug: "rare hiccups add up to a handover",
    file: "src/domain/DiskWaits.ts",
    find: "slowWrites < slowShareMin * writes",
    replace: "slowWrites === 0",
    caughtBy: "tests",
    tests: [waits],
    property: /not blamed for hiccups/
  },
  {
    id: "L13d",
    rule: "L13",
    bug: "leaders hand over to each other without a pause",
    file: "src/services/node/cluster/HandOverStep.ts",
    find: "elapsedMs >= last.pauseMs",
    replace: "elapsedMs >= 0",
    caughtBy: "tests",
    tests: [monitor],
    property: /ever more rarely/
  },
  {
    id: "V11a",
    rule: "V11",
    bug: "the end of the log is read from a chunk that other versions of the log share",
    file: "src/domain/Log.ts",
    find: `export const lastId = (log: Log): EntryId => ({
  term: log.terms[log.terms.length - 1]?.term ?? log.prev.term,
  index: log.lastIndex
})`,
    replace: `export const lastId = (log: Log): EntryId => {
  const last = log.chunks[log.chunks.length - 1]?.at(-1) ?? log.prev
  return { term: last.term, index: last.index }
}`,
    caughtBy: "tests",
    tests: ["test/domain/ElectionVotes.test.ts"],
    property: /a request is judged by the log at its arrival/
  },
  {
    id: "V11b",
    rule: "V11",
    bug: "an older version of the log appends to a chunk that a newer one uses",
    file: "src/domain/Log.ts",
    find: "if (chunk === undefined || chunk.length > at) {",
    replace: "if (chunk === undefined) {",
    caughtBy: "simulation",
    property: /^(?:State Machine Safety|Log Matching|indices are positions|a snapshot has the sessions)/
  }
]
