/**
 * Removed servers (rule M6): bugs that let them vote, lead or disturb the cluster, or that never
 * tell them of their removal.
 */
import type { Canary } from "./canaries.ts"

const membership = "test/domain/Membership.test.ts"
const core = "src/domain/Membership.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "M6a",
    rule: "M6",
    bug: "a leader that removes itself counts its own copy for the commit",
    file: "src/domain/Replication.ts",
    find: "  const index = Quorum.reachedByQuorum(\n    state.configuration.latest,\n    (id) => state",
    replace: `  const { latest: only } = state.configuration
  const latest = only.voters.includes(state.id) ? only : { ...only, voters: [...only.voters, state.id] }
  const index = Quorum.reachedByQuorum(
    latest,
    (id) => state`,
    caughtBy: "simulation",
    property: /^Durability \(rule L6\)/
  },
  {
    id: "M6b",
    rule: "M6",
    bug: "a removed leader stays leader",
    file: core,
    find: "if (!latest.voters.includes(done.id)) return retire(done, turn)",
    replace: "",
    caughtBy: "simulation",
    property: /^a leader that (?:is removed|is no voter) steps down/
  },
  {
    id: "M6c",
    rule: "M6",
    bug: "a demoted leader stays leader because it is still a member",
    file: core,
    find: "if (!latest.voters.includes(done.id)) return retire(done, turn)",
    replace: "if (!Configuration.isMember(latest, done.id)) return retire(done, turn)",
    caughtBy: "simulation",
    property: /^a leader that (?:is removed|is no voter) steps down/
  },
  {
    id: "M6d",
    rule: "M6",
    bug: "a leader that removes itself steps down before the change is committed",
    file: core,
    find: "return append(asked, nextToAppend(latest, next), turn)",
    replace: `const changed = append(asked, nextToAppend(latest, next), turn)
  return next.voters.includes(state.id) ? changed : becomeFollower(changed, undefined, turn)`,
    caughtBy: "tests",
    tests: [membership],
    property: /steps down at the commit/
  },
  {
    id: "M6e",
    rule: "M6",
    bug: "a server that knows of its removal becomes a candidate",
    file: "src/domain/NodeState.ts",
    find: "if (isSelfVoter(state)) return true",
    replace: "if (state.term >= 0) return true",
    caughtBy: "simulation",
    property: /^a server that knows of its removal asks for no votes \(M6\)/
  },
  {
    id: "M6f",
    rule: "M6",
    bug: "a server becomes a candidate if it was a voter in any earlier configuration",
    file: "src/domain/NodeState.ts",
    find: "    index >= known && Configuration.isVoter(configuration, state.id)",
    replace: "    index >= 0 * known && Configuration.isVoter(configuration, state.id)",
    caughtBy: "simulation",
    property: /^a server that knows of its removal asks for no votes \(M6\)/
  },
  {
    id: "M6g",
    rule: "M6",
    bug: "the only server with the entry that removes it does not become a candidate, so no server can lead",
    file: "src/domain/NodeState.ts",
    find: "    index >= known && Configuration.isVoter(configuration, state.id)",
    replace: "    index > known && Configuration.isVoter(configuration, state.id)",
    caughtBy: "tests",
    tests: [membership],
    property: /may still be elected, completes the change and steps down/
  },
  {
    id: "M6h",
    rule: "M6",
    bug: "a removed leader steps down without choosing a successor",
    file: core,
    find: "becomeFollower(Transfer.tellBest(state, turn), undefined, turn)",
    replace: "becomeFollower(state, undefined, turn)",
    caughtBy: "tests",
    tests: [membership],
    property: /hands over to the most up-to-date voter/
  },
  {
    id: "M6i",
    rule: "M6",
    bug: "a removed server does not receive the entry that removes it",
    file: "src/domain/Pipeline.ts",
    find: "  [...state.role.progress.keys()].filter((id) => id !== state.id)",
    replace:
      "  [...state.role.progress.keys()].filter((id) => id !== state.id && Configuration.isMember(state.configuration.latest, id))",
    caughtBy: "tests",
    tests: [membership],
    property: /learns of it, does not stand for election any more/
  },
  {
    id: "M6j",
    rule: "M6",
    bug: "a removed server does not learn that its removal is committed",
    file: core,
    find: "  Pipeline.sendCommitIndex(state, from, turn)\n",
    replace: "",
    caughtBy: "tests",
    tests: [membership],
    property: /learns of it, does not stand for election any more/
  },
  {
    id: "M6k",
    rule: "M6",
    bug: "a leader sends messages to a removed server forever, even after it knows of its removal",
    file: core,
    find: "  return dropped(state, [from])",
    replace: "  return state",
    caughtBy: "tests",
    tests: [membership],
    property: /learns of it, does not stand for election any more/
  },
  {
    id: "M6l",
    rule: "M6",
    bug: "a leader waits forever for a removed server that does not respond",
    file: core,
    find: "  return dropped(state, lost.map(([id]) => id))",
    replace: "  return lost.length < 0 ? dropped(state, []) : state",
    caughtBy: "tests",
    tests: [membership],
    property: /gets no pre-votes if it has not learned of its removal/
  },
  {
    id: "M6m",
    rule: "M6",
    bug: "an answer from a stranger with a later term deposes a leader",
    file: "src/domain/Step.ts",
    find: "if (!isBelievable(state, message.term) || isForeignAnswer(state, from, message)) return state",
    replace: "if (!isBelievable(state, message.term)) return state",
    caughtBy: "simulation",
    property: /^an answer from a non-member changes nothing \(V7, M6\)/
  },
  {
    id: "M6n",
    rule: "M6",
    bug: "a vote request from a removed server disturbs followers that hear their leader",
    file: "src/domain/Step.ts",
    find: "if (isUnwanted && Election.believesInLeader(state, turn.nowMs)) return state",
    replace:
      "if (isUnwanted && Election.believesInLeader(state, turn.nowMs) && Configuration.isMember(state.configuration.latest, from)) return state",
    caughtBy: "simulation",
    property: /^a server that hears a leader does not help to replace it \(V8\)/
  },
  {
    id: "M6o",
    rule: "M6",
    bug: "a new member receives no messages",
    file: "src/domain/Pipeline.ts",
    find: "  if (newcomers.length === 0) return state",
    replace: "  if (newcomers.length >= 0) return state",
    caughtBy: "simulation",
    property: /^every member has a progress/
  },
  {
    id: "M6p",
    rule: "M6",
    bug: "a leader that removes itself accepts commands until the end and never answers the last ones",
    file: "src/domain/Proposing.ts",
    find: "role.transfer !== undefined || !(isJoint(latest) || latest.voters.includes(id))",
    replace: "role.transfer !== undefined || (isJoint(latest) && id === \"\")",
    caughtBy: "tests",
    tests: ["test/domain/MembershipReconfigure.test.ts"],
    property: /accepts no request once the configuration without it is written/
  }
]
