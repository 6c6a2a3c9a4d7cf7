/**
 * Leadership transfer (thesis §3.10, rule M7): bugs that lose entries or reads, undo a transfer or
 * never end it.
 */
import type { Canary } from "./canaries.ts"

const transfer = "test/domain/Transfer.test.ts"
const core = "src/domain/Transfer.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "M7a",
    rule: "M7",
    bug: "a successor is told to start an election before it has the complete log",
    file: core,
    find: "transfer.isSent || matchIndex(state, transfer.to) < state.log.lastIndex) return state",
    replace: "transfer.isSent) return state",
    caughtBy: "simulation",
    property: /^only a server with the whole log is told to stand \(M7\)/
  },
  {
    id: "M7b",
    rule: "M7",
    bug: "a successor is told to start an election as soon as it has all committed entries",
    file: core,
    find: "matchIndex(state, transfer.to) < state.log.lastIndex",
    replace: "matchIndex(state, transfer.to) < state.commitIndex",
    caughtBy: "simulation",
    property: /^only a server with the whole log is told to stand \(M7\)/
  },
  {
    id: "M7c",
    rule: "M7",
    bug: "a successor asks for pre-votes before its election",
    file: core,
    find: "return canStand ? becomeCandidate(state, true, turn) : state",
    replace: "return canStand ? { ...state, deadlineMs: turn.nowMs } : state",
    caughtBy: "tests",
    tests: [transfer],
    property: /the successor is elected at once/
  },
  {
    id: "M7d",
    rule: "M7",
    bug: "voters that hear the old leader ignore its successor",
    file: "src/domain/Step.ts",
    find: `message._tag === "RequestVote" && !message.isTransfer`,
    replace: `message._tag === "RequestVote"`,
    caughtBy: "simulation",
    property: /^a higher term is adopted/
  },
  {
    id: "M7e",
    rule: "M7",
    bug: "voters adopt the successor's term but deny it their vote",
    file: "src/domain/Election.ts",
    find: "const isLoyal = !message.isTransfer && believesInLeader(state, turn.nowMs)",
    replace: "const isLoyal = believesInLeader(state, turn.nowMs)",
    caughtBy: "simulation",
    property: /^term, log and the one vote decide a vote, and nothing else/
  },
  {
    id: "M7f",
    rule: "M7",
    bug: "a leader accepts commands during a transfer",
    file: "src/domain/Proposing.ts",
    find: "if (isEnding(state)) return refuseAtTheEnd(state, proposals.map((one) => one.requestId), turn)",
    replace: "",
    caughtBy: "simulation",
    property: /^nothing is proposed while leadership is handed over \(M7\)/
  },
  {
    id: "M7g",
    rule: "M7",
    bug: "a leader opens sessions during a transfer",
    file: "src/domain/Proposing.ts",
    find: "if (isEnding(state)) return refuseAtTheEnd(state, [requestId], turn)",
    replace: "",
    caughtBy: "simulation",
    property: /^nothing is proposed while leadership is handed over \(M7\)/
  },
  {
    id: "M7h",
    rule: "M7",
    bug: "leadership is transferred to a learner",
    file: core,
    find: "  if (!state.configuration.latest.voters.includes(to)) {",
    replace: "  if (!state.role.progress.has(to)) {",
    caughtBy: "tests",
    tests: [transfer],
    property: /is refused if the successor cannot lead/
  },
  {
    id: "M7j",
    rule: "M7",
    bug: "a transfer never times out",
    file: core,
    find:
      "if (transfer === undefined || turn.nowMs < transfer.deadlineMs + state.graceMs) return state\n  const message",
    replace: "if (transfer === undefined || turn.nowMs < transfer.deadlineMs * 1e6) return state\n  const message",
    caughtBy: "simulation",
    property: /^a transfer is given up after an election timeout \(M7\)/
  },
  {
    id: "M7k",
    rule: "M7",
    bug: "a transfer times out at the next heartbeat",
    file: core,
    find:
      "if (transfer === undefined || turn.nowMs < transfer.deadlineMs + state.graceMs) return state\n  const message",
    replace: "if (transfer === undefined) return state\n  const message",
    caughtBy: "simulation",
    property: /^a transfer is not given up before an election timeout \(M7\)/
  },
  {
    id: "M7l",
    rule: "M7",
    bug: "a leader keeps its lease after it has told a successor to start an election",
    file: core,
    find: "hasHandedOver: true, readLeaseUntilMs: -Infinity, sentRounds: [] }",
    replace: "hasHandedOver: true, sentRounds: [] }",
    caughtBy: "tests",
    tests: [transfer],
    property: /disables the lease/
  },
  {
    id: "M7m",
    rule: "M7",
    bug: "a leader can renew its lease while the successor may still start an election",
    file: core,
    find: "hasHandedOver: true, readLeaseUntilMs",
    replace: "hasHandedOver: false, readLeaseUntilMs",
    caughtBy: "tests",
    tests: ["test/domain/Transfer.test.ts"],
    property: /disables the lease for the rest of the term/
  },
  {
    id: "M7n",
    rule: "M7",
    bug: "every candidate claims that the leader asked it to start an election",
    file: "src/domain/Election.ts",
    find: "Turn.sendAfterSync(turn, peer, { _tag: \"RequestVote\", term, last: Log.lastId(state.log), isTransfer })",
    replace:
      "Turn.sendAfterSync(turn, peer, { _tag: \"RequestVote\", term, last: Log.lastId(state.log), isTransfer: true })",
    caughtBy: "simulation",
    property: /^a vote request is marked as a transfer if the leader asked for it \(M7\)/
  },
  {
    id: "M7o",
    rule: "M7",
    bug: "a transfer is reported as done as soon as the successor was told",
    file: core,
    find: "  return tell(state, transfer.to, { ...transfer, isSent: true }, turn)",
    replace: `  turn.commands.push({ _tag: "Complete", requestId: transfer.requestId })
  return tell(state, transfer.to, { ...transfer, isSent: true }, turn)`,
    caughtBy: "simulation",
    property: /^a transfer is (?:done when its leader has stepped down|not given up before an election timeout) \(M7\)/
  },
  {
    id: "M7p",
    rule: "M7",
    bug: "a server follows a transfer request from a leader of an older term",
    file: "src/domain/Step.ts",
    find: `    case "RequestReadIndexResponse":
    case "TimeoutNow":
      return state
    default:`,
    replace: `    case "RequestReadIndexResponse":
      return state
    case "TimeoutNow":
      return Transfer.onTimeoutNow(state, turn)
    default:`,
    caughtBy: "simulation",
    property: /^a vote request is marked as a transfer if the leader asked for it \(M7\)/
  },
  {
    id: "M7q",
    rule: "M7",
    bug: "a second transfer replaces the first",
    file: core,
    find: "  if (transfer !== undefined) {\n    return { _tag: \"Impossible\", reason: \"Pending\"",
    replace: "  if (transfer !== undefined && to === \"\") {\n    return { _tag: \"Impossible\", reason: \"Pending\"",
    caughtBy: "tests",
    tests: [transfer],
    property: /is given up after an election timeout/
  },
  {
    id: "M7r",
    rule: "M7",
    bug: "a transfer that timed out is reported as not done although the successor may still win an election",
    file: core,
    find: "const refusal: Refusal = transfer.isSent\n    ? { _tag: \"OutcomeUnknown\" }\n    :",
    replace: "const refusal: Refusal =",
    caughtBy: "tests",
    tests: [transfer],
    property: /is given up after an election timeout/
  },
  {
    id: "M7s",
    rule: "M7",
    bug: "the membership changes during a transfer",
    file: "src/domain/Membership.ts",
    find: "  if (state.role.transfer !== undefined) {\n    return impossible(\"Pending\"",
    replace: "  if (state.role.transfer !== undefined && state.term < 0) {\n    return impossible(\"Pending\"",
    caughtBy: "tests",
    tests: [transfer],
    property: /refuses configuration changes while it lasts/
  },
  {
    id: "M7t",
    rule: "M7",
    bug: "a server that has lost its state starts an election when a leader asks it to",
    file: core,
    find: "const canStand = !isLeader(state) && isSelfVoter(state) && !needsSnapshot(state)",
    replace: "const canStand = !isLeader(state) && isSelfVoter(state)",
    caughtBy: "tests",
    tests: [transfer],
    property: /does not make a learner stand, or a server that has lost its state/
  },
  {
    id: "M7u",
    rule: "M7",
    bug: "a learner starts an election when a leader asks it to",
    file: core,
    find: "const canStand = !isLeader(state) && isSelfVoter(state) && !needsSnapshot(state)",
    replace: "const canStand = !isLeader(state) && !needsSnapshot(state)",
    caughtBy: "tests",
    tests: [transfer],
    property: /does not make a learner stand, or a server that has lost its state/
  },
  {
    id: "M7v",
    rule: "M7",
    bug: "the voter with the shortest log is chosen as the successor",
    file: core,
    find: "matchIndex(state, b) - matchIndex(state, a))[0]",
    replace: "matchIndex(state, a) - matchIndex(state, b))[0]",
    caughtBy: "tests",
    tests: [transfer],
    property: /without a named successor, the voter with the longest log takes over/
  },
  {
    id: "M7w",
    rule: "M7",
    bug: "leadership is transferred to a server that does not respond",
    file: core,
    find: "\n    && nowMs - progress.lastContactMs < state.settings.electionTimeoutMsMax",
    replace: "",
    caughtBy: "tests",
    tests: [transfer],
    property: /is refused if the successor cannot lead/
  },
  {
    id: "M7x",
    rule: "M7",
    bug: "a leader that loses its leadership for another reason never answers the transfer request",
    file: "src/domain/RoleChange.ts",
    find: "  else refuse([transfer.requestId])",
    replace: "",
    caughtBy: "simulation",
    property: /^a transfer is given up after an election timeout \(M7\)/
  },
  {
    id: "M7y",
    rule: "M7",
    bug: "a joint configuration ends during a transfer, so the successor's log lacks an entry that others have",
    file: "src/domain/Membership.ts",
    find: "return role.transfer === undefined ? append(current, ConfigurationChanges.left(latest), turn) : current",
    replace: "return append(current, ConfigurationChanges.left(latest), turn)",
    caughtBy: "tests",
    tests: ["test/domain/MembershipInterrupted.test.ts"],
    property: /leadership is handed to a voter of the new configuration/
  },
  {
    id: "M7z",
    rule: "M7",
    bug: "a transfer is reported as done no matter which server leads next",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: "successor === undefined || successor === leader",
    replace: "leader.length > 0",
    caughtBy: "tests",
    tests: ["test/services/node/waiting/PendingRequests.test.ts"],
    property: /is answered when the next leader is known/
  },
  {
    id: "M7aa",
    rule: "M7",
    bug: "a leader that is removed during a transfer tells a second server to start an election",
    file: core,
    find: "  if (state.role.transfer?.isSent === true) return state\n",
    replace: "",
    caughtBy: "tests",
    tests: [transfer],
    property: /asks no second server to stand for election/
  }
]
