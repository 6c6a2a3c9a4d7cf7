/**
 * Reads at followers, and reads that rely on clocks (rules R1 to R3): bugs that return stale data.
 */
import type { Canary } from "./canaries.ts"

const followerReads = "test/domain/FollowerReads.test.ts"
const leases = "test/domain/ReadIndexLeases.test.ts"

const byRound = /^a read is confirmed by a majority that was asked after it came \(R2\)/
const byQuestion = /^a read is confirmed by an answer to a question sent after it came \(R2\)/
const byLease = /^a lease counts from when an acknowledged round was sent \(R3\)/

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "F1a",
    rule: "R2",
    bug: "a follower answers a read without asking its leader",
    file: "src/domain/FollowerReads.ts",
    find: "  const { askedReads } = state\n  const waiting =",
    replace: `  turn.commands.push({ _tag: "ServeRead", requestIds, index: state.commitIndex })
  if (turn !== undefined) return state
  const { askedReads } = state
  const waiting =`,
    caughtBy: "simulation",
    property: byRound
  },
  {
    id: "F1b",
    rule: "R2",
    bug: "a follower answers a read from its applied state without waiting for the leader's index",
    file: "src/domain/FollowerReads.ts",
    find: "requestIds, index: message.readIndex }",
    replace: "requestIds, index: state.lastApplied }",
    caughtBy: "simulation",
    property: /^(?:Linearizability|Revisions rise)/
  },
  {
    id: "F1c",
    rule: "R2",
    bug: "a leader answers a follower's read request without a heartbeat round",
    file: "src/domain/FollowerReads.ts",
    find: "if (isLeader(state) && message.term === state.term) {",
    replace: `if (isLeader(state) && !Joining.isJoinAsk(message.ask)) {
    Turn.send(turn, from, {
      _tag: "RequestReadIndexResponse",
      term: state.term,
      ask: message.ask,
      readIndex: Math.max(state.commitIndex, state.role.termStartIndex)
    })
    return state
  }
  if (isLeader(state) && message.term === state.term) {`,
    caughtBy: "simulation",
    property: byRound
  },
  {
    id: "F1q",
    rule: "R2",
    bug: "a learner's read request counts as the confirmation of a voter",
    file: "src/domain/ReadIndex.ts",
    find: "Quorum.reachedByQuorum(configuration.latest, (id) => Number(id === own || id === asker)) === 1",
    replace: "configuration.latest.voters.length <= 3",
    caughtBy: "tests",
    tests: ["test/domain/FollowerReads.test.ts"],
    property: /answers a learner only after a heartbeat round/
  },
  {
    id: "F1r",
    rule: "R1",
    bug: "a leader answers a follower's read request with its commit index before its no-op is committed",
    file: "src/domain/ReadIndex.ts",
    find: "requestIds: [], readIndex: chooseReadIndex(state)",
    replace: "requestIds: [], readIndex: state.commitIndex",
    caughtBy: "tests",
    tests: ["test/domain/FollowerReads.test.ts"],
    property: /answers with the index of its no-op/
  },
  {
    id: "F1d",
    rule: "R2",
    bug: "a follower's read request joins a round that has already begun",
    file: "src/domain/ReadIndex.ts",
    find: "  const waitingAsks = [...state.role.waitingAsks, ask]\n",
    replace: `  const last = state.role.pendingReads.at(-1)
  if (last !== undefined) {
    const pendingReads = [...state.role.pendingReads.slice(0, -1), { ...last, asks: [...last.asks, ask] }]
    return { ...state, role: { ...state.role, pendingReads } }
  }
  const waitingAsks = [...state.role.waitingAsks, ask]\n`,
    caughtBy: "simulation",
    property: byRound
  },
  {
    id: "F1f",
    rule: "R2",
    bug: "a follower accepts an answer to a request that it has not sent since its start",
    file: "src/domain/FollowerReads.ts",
    find: "if (message.ask > askedReads.ask) return state",
    replace: "",
    caughtBy: "tests",
    tests: ["test/domain/FollowerReads.test.ts"],
    property: /before a restart/
  },
  {
    id: "F1g",
    rule: "R2",
    bug: "read requests have the same numbers after every restart of a server",
    file: "src/domain/NodeState.ts",
    find: "askedReads: { ask: firstAsk,",
    replace: "askedReads: { ask: 0,",
    caughtBy: "simulation",
    property: byQuestion
  },
  {
    id: "F1h",
    rule: "R2",
    bug: "an answer also serves reads that arrived after its request was sent",
    file: "src/domain/FollowerReads.ts",
    find: "const requestIds = answered.flatMap((asked) => asked.requestIds)\n  if",
    replace: "const requestIds = [...answered.flatMap((asked) => asked.requestIds), ...askedReads.waiting]\n  if",
    caughtBy: "simulation",
    property: byQuestion
  },
  {
    id: "F1i",
    rule: "R2",
    bug: "an answer also serves the reads of later requests",
    file: "src/domain/FollowerReads.ts",
    find: "askedReads.asked.filter(({ ask: asked }) => asked <= message.ask)",
    replace: "askedReads.asked.slice()",
    caughtBy: "simulation",
    property: byQuestion
  },
  {
    id: "F1j",
    rule: "L7",
    bug: "a read request is not repeated if its answer is lost",
    file: "src/domain/FollowerReads.ts",
    find: "return isOverdue ? ask(state, leaderId, turn) : state",
    replace: "return state",
    caughtBy: "tests",
    tests: [followerReads],
    property: /repeats its ReadIndex request by the third heartbeat/
  },
  {
    id: "F1k",
    rule: "L7",
    bug: "reads wait forever for a leader that sends heartbeats but never answers",
    file: "src/domain/FollowerReads.ts",
    find: "if (isInVain) return refuseAll(state, turn)",
    replace: "void isInVain",
    caughtBy: "tests",
    tests: [followerReads],
    property: /if the leader sends heartbeats but no answer/
  },
  {
    id: "F1l",
    rule: "R2",
    bug: "a leader that steps down answers read requests that it could not confirm",
    file: "src/domain/ReadIndex.ts",
    find: "term: state.term, ask, readIndex: undefined })",
    replace: "term: state.term, ask, readIndex: state.commitIndex })",
    caughtBy: "simulation",
    property: byRound
  },
  {
    id: "F1m",
    rule: "L7",
    bug: "reads continue to wait for a deposed leader",
    file: "src/domain/FollowerReads.ts",
    find:
      "return before.term === after.term && knownLeader(before) === knownLeader(after) ? after : refuseAll(after, turn)",
    replace: "return after",
    caughtBy: "tests",
    tests: [followerReads],
    property: /is refused exactly once when the leader or the term changes/
  },
  {
    id: "F1n",
    rule: "L7",
    bug: "reads that arrive during a read request are never served",
    file: "src/domain/FollowerReads.ts",
    find: "return asked.length === 0 && askedReads.waiting.length > 0 ? ask(next, from, turn) : next",
    replace: "return next",
    caughtBy: "tests",
    tests: [followerReads],
    property: /waits for the next ReadIndex request if one is in flight/
  },
  {
    id: "F1o",
    rule: "L7",
    bug: "a follower ignores the answer of its leader after it has appended the leader's removal",
    file: "src/domain/Step.ts",
    find: "return from !== knownLeader(state) && !Configuration.isMember(state.configuration.latest, from)",
    replace: "return !Configuration.isMember(state.configuration.latest, from)",
    caughtBy: "simulation",
    property: /^the leader's answer serves the reads that wait for it/
  },
  {
    id: "R3a",
    rule: "R3",
    bug: "a lease starts when a round is answered, not when it was sent",
    file: "src/domain/ReadIndex.ts",
    find: "const leased = extendLease(state, confirmed)",
    replace: `const answered = sentRounds.map((sent) => ({ ...sent, sentMs: turn.nowMs }))
  const leased = extendLease({ ...state, role: { ...state.role, sentRounds: answered } }, confirmed)`,
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3b",
    rule: "R3",
    bug: "a lease lasts for the longest election timeout",
    file: "src/domain/ReadIndex.ts",
    find: "acknowledged.sentMs + electionTimeoutMsMin * (",
    replace: "acknowledged.sentMs + state.settings.electionTimeoutMsMax * (",
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3o",
    rule: "R3",
    bug: "a lease counts on the leader's grace",
    file: "src/domain/ReadIndex.ts",
    find: "acknowledged.sentMs + electionTimeoutMsMin * (",
    replace: "acknowledged.sentMs + (electionTimeoutMsMin + state.graceMs) * (",
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3c",
    rule: "R3",
    bug: "a lease does not allow for clock drift",
    file: "src/domain/ReadIndex.ts",
    find: "electionTimeoutMsMin * (1 - clockDriftPercentMax / 100)",
    replace: "electionTimeoutMsMin",
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3d",
    rule: "R3",
    bug: "a new leadership starts with the lease of an earlier one of the same server",
    file: "src/domain/Step.ts",
    find: "const state = FollowerReads.refuseOutdated(before, dispatch(before, event, turn), turn)",
    replace: `const next = FollowerReads.refuseOutdated(before, dispatch(before, event, turn), turn)
  const carried = isLeader(before) ? before.role.readLeaseUntilMs : before.carried ?? -Infinity
  const isCarried = isLeader(next) && carried > next.role.readLeaseUntilMs
  const state = { ...next, carried, role: isCarried ? { ...next.role, readLeaseUntilMs: carried } : next.role }`,
    caughtBy: "tests",
    tests: ["test/domain/ReadIndexLeases.test.ts"],
    property: /ends when the leader steps down/
  },
  {
    id: "R3e",
    rule: "R3",
    bug: "a follower answers reads during its promise to the leader, as if that were a lease",
    file: "src/domain/ReadIndex.ts",
    find: "if (!isLeader(state) || turn.nowMs >= state.role.readLeaseUntilMs) return onRead(state, requestIds, turn)",
    replace: `if (!isLeader(state) && turn.nowMs < state.leaseUntilMs) {
    turn.commands.push({ _tag: "ServeRead", requestIds, index: state.commitIndex })
    return state
  }
  if (!isLeader(state) || turn.nowMs >= state.role.readLeaseUntilMs) return onRead(state, requestIds, turn)`,
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3f",
    rule: "R3",
    bug: "the answer of one follower extends a lease in a cluster of any size",
    file: "src/domain/ReadIndex.ts",
    find: "const leased = extendLease(state, confirmed)",
    replace: `const acked = [...progress].map(([id, { ackedRound }]) => id === state.id ? 0 : ackedRound)
  const leased = extendLease(state, Math.max(confirmed, ...acked))`,
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3g",
    rule: "R3",
    bug: "a lease never ends",
    file: "src/domain/ReadIndex.ts",
    find: "turn.nowMs >= state.role.readLeaseUntilMs) return",
    replace: "state.role.readLeaseUntilMs < 0) return",
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3h",
    rule: "R3",
    bug: "a new leader starts with a lease, as if its election were a heartbeat round",
    file: "src/domain/RoleChange.ts",
    find: "readLeaseUntilMs: -Infinity",
    replace:
      "readLeaseUntilMs: state.settings.leaseReads ? turn.nowMs + state.settings.electionTimeoutMsMin : -Infinity",
    caughtBy: "simulation",
    property: byLease
  },
  {
    id: "R3i",
    rule: "R3",
    bug: "leases are extended although they are switched off",
    file: "src/domain/ReadIndex.ts",
    find: "const sentRounds = leaseReads\n",
    replace: "const sentRounds = turn.nowMs >= 0\n",
    caughtBy: "simulation",
    property: /^leases are off by default \(R3\)/
  },
  {
    id: "R3j",
    rule: "R3",
    bug: "leases are on by default",
    file: "src/domain/Settings.ts",
    find: "leaseReads: false",
    replace: "leaseReads: true",
    caughtBy: "tests",
    tests: [leases],
    property: /is off unless switched on/
  },
  {
    id: "R3k",
    rule: "R3",
    bug: "leases can be switched on without leader stickiness",
    file: "src/domain/Settings.ts",
    find: "if (s.leaseReads && !s.leaderStickiness) {",
    replace: "if (s.leaseReads && s.electionTimeoutMsMin < 0) {",
    caughtBy: "tests",
    tests: ["test/domain/Settings.test.ts"],
    property: /leader ?[sS]tickiness|lease/
  },
  {
    id: "R3l",
    rule: "R3",
    bug: "a voter breaks its promise to the leader when another server names a later term",
    file: "src/domain/Election.ts",
    find: "knownLeader(state) === undefined && !isLoyal",
    replace: "knownLeader(state) === undefined",
    caughtBy: "tests",
    tests: ["test/domain/ElectionPreVote.test.ts"],
    property: /keeps its promise to the leader/
  },
  {
    id: "R3m",
    rule: "R3",
    bug: "a voter that loses power before its first term is durable forgets its promise",
    file: "src/domain/NodeState.ts",
    find: "hardState.term === 0 && !settings.leaseReads ?",
    replace: "hardState.term === 0 ?",
    caughtBy: "tests",
    tests: [leases],
    property: /the promise holds after a restart/
  },
  {
    id: "R3n",
    rule: "R1",
    bug: "a lease read is answered at a commit index that may be old",
    file: "src/domain/ReadIndex.ts",
    find: "requestIds, index: chooseReadIndex(state) })",
    replace: "requestIds, index: state.commitIndex })",
    caughtBy: "tests",
    tests: [leases],
    property: /rule R1: before the own term's no-op is committed, a read by lease waits for it/
  },
  {
    id: "Q1a",
    rule: "reads",
    bug: "a stale answer names an older index than its state has",
    file: "src/services/node/apply/Applier.ts",
    find: "yield* answerReads(parts, ready, last.index, beganMs)",
    replace: "yield* answerReads(parts, ready, last.index - 1, beganMs)",
    caughtBy: "simulation",
    property: /^a stale answer matches the index that it names/
  },
  {
    id: "Q1b",
    rule: "reads",
    bug: "a stale answer names a later index than its state has",
    file: "src/services/node/apply/Applier.ts",
    find: "yield* answerReads(parts, ready, last.index, beganMs)",
    replace: "yield* answerReads(parts, ready, last.index + 1, beganMs)",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeSnapshots.test.ts"],
    property: /is answered by any node at once, with what it has applied/
  },
  {
    id: "Q1c",
    rule: "reads",
    bug: "a stale read does not wait for the index that its caller requires",
    file: "src/services/node/requests/ReadRequests.ts",
    find: "const index = Math.max(minIndex, state().log.prev.index)",
    replace: "const index = state().log.prev.index",
    caughtBy: "simulation",
    property: /^a stale answer is as new as its reader asked/
  }
]
