/**
 * Membership changes (rules M1 to M6): bugs that split a cluster, count votes of servers without
 * one, or block changes.
 */
import type { Canary } from "./canaries.ts"

const membership = "test/domain/Membership.test.ts"
const configuration = "src/domain/Configuration.ts"
const changes = "src/domain/ConfigurationChanges.ts"
const core = "src/domain/Membership.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "M1a",
    rule: "M1",
    bug: "a leader changes the configuration before an entry of its own term is committed",
    file: core,
    find: "if (state.commitIndex < state.role.termStartIndex) {\n    return impossible(\"NotReady\"",
    replace: "if (state.commitIndex < 0) {\n    return impossible(\"NotReady\"",
    caughtBy: "simulation",
    property: /^(?:no change before an entry of the leader's own term|the configuration changes when what came before)/
  },
  {
    id: "M1b",
    rule: "M1",
    bug: "a change only requires a committed entry of any recent term",
    file: core,
    find: "if (state.commitIndex < state.role.termStartIndex) {\n    return impossible(\"NotReady\"",
    replace: "if (state.commitIndex < state.role.termStartIndex - 1) {\n    return impossible(\"NotReady\"",
    caughtBy: "simulation",
    property: /^(?:no change before an entry of the leader's own term|the configuration changes when what came before)/
  },
  {
    id: "M1c",
    rule: "M1",
    bug: "a new leader counts its predecessor's last entry as the start of its term",
    file: "src/domain/RoleChange.ts",
    find: "termStartIndex: start.index,",
    replace: "termStartIndex: lastIndex,",
    caughtBy: "simulation",
    property: /^a leadership starts with its no-op/
  },
  {
    id: "M2g",
    rule: "M2",
    bug: "a follower that truncates its log keeps a configuration that it has removed",
    file: "src/domain/Replication.ts",
    find: "ConfigurationHistory.truncated(state.configuration, lastKept),",
    replace: "state.configuration,",
    caughtBy: "simulation",
    property: /^(?:the configuration is a function|a configuration after the log's start)/
  },
  {
    id: "M2h",
    rule: "M2",
    bug: "a configuration takes effect at a follower only when it is committed",
    file: "src/domain/Replication.ts",
    find: "      configurationsIn(turn.appended)\n",
    replace: "      []\n",
    caughtBy: "simulation",
    property: /^(?:the configuration is a function|a configuration is in force on append)/
  },
  {
    id: "M2i",
    rule: "M2",
    bug: "a leader does not use a new configuration when it appends it",
    file: "src/domain/Pipeline.ts",
    find: "configuration: ConfigurationHistory.appended(state.configuration, configurations)",
    replace: "configuration: state.configuration",
    caughtBy: "simulation",
    property: /^(?:the configuration is a function|a configuration is in force on append)/
  },
  {
    id: "M2j",
    rule: "M2",
    bug: "a truncated log falls back to its first configuration instead of the previous one",
    file: "src/domain/ConfigurationHistory.ts",
    find: "rest(known).filter(({ index }) => index <= lastIndex)",
    replace: "rest(known).filter(({ index }) => index < 0)",
    caughtBy: "simulation",
    property: /^the configuration is a function of snapshot and log \(M2\)/
  },
  {
    id: "M2k",
    rule: "M2",
    bug: "a compacted log forgets the configuration at its new start",
    file: "src/domain/ConfigurationHistory.ts",
    find: "inForce(at(known, index), rest(known)",
    replace: "inForce(known.along[0], rest(known)",
    caughtBy: "simulation",
    property: /^(?:the configuration is a function|a snapshot has the configuration in force)/
  },
  {
    id: "M2l",
    rule: "M2",
    bug: "a snapshot contains the latest configuration even if it is not committed",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "const configuration = configurationAt(state(), last.index)",
    replace: "const configuration = state().configuration.latest",
    caughtBy: "simulation",
    property: /^a snapshot has the configuration in force \(M2\)/
  },
  {
    id: "M2m",
    rule: "M2",
    bug: "a snapshot contains the latest committed configuration even if it is later than the snapshot",
    file: "src/services/node/snapshots/Compactor.ts",
    find: "const configuration = configurationAt(state(), last.index)",
    replace: "const configuration = configurationAt(state(), state().commitIndex)",
    caughtBy: "simulation",
    property: /^a snapshot has the configuration in force \(M2\)/
  },
  {
    id: "M2n",
    rule: "M2",
    bug: "an installed snapshot replaces the configuration although the log is kept",
    file: "src/domain/Compaction.ts",
    find: "configuration: keepsLog\n      ? follower.configuration\n      :",
    replace:
      "configuration: keepsLog && last.index === follower.log.lastIndex\n      ? follower.configuration\n      :",
    caughtBy: "simulation",
    property: /^(?:the configuration is a function|it is known which configuration a log begins with)/
  },
  {
    id: "M2o",
    rule: "M2",
    bug: "a server that waits to be added accepts entries before it knows the previous ones",
    file: "src/domain/Replication.ts",
    find: "if (isJoining(follower)) return",
    replace: "if (isJoining(follower) && message.entries.length === 0) return",
    caughtBy: "simulation",
    property: /./
  },
  {
    id: "M3a",
    rule: "M3",
    bug: "a change starts while another one is not committed",
    file: core,
    find: "return isReconfiguring(state)\n    ? impossible",
    replace: "return isReconfiguring(state) && state.commitIndex < 0\n    ? impossible",
    caughtBy: "simulation",
    property: /^(?:one change at a time|the configuration changes when what came before|one voter moves at a time)/
  },
  {
    id: "M3b",
    rule: "M3",
    bug: "a change counts as complete when it is appended",
    file: "src/domain/NodeState.ts",
    find: "configuration.latestIndex > commitIndex || Configuration.isJoint(configuration.latest)",
    replace: "Configuration.isJoint(configuration.latest)",
    caughtBy: "simulation",
    property: /^(?:one change at a time|the configuration changes when what came before)/
  },
  {
    id: "M3c",
    rule: "M3",
    bug: "two voters change at once without joint consensus",
    file: core,
    find: "ConfigurationChanges.votersMoved(latest, next) <= 1",
    replace: "ConfigurationChanges.votersMoved(latest, next) <= 2",
    caughtBy: "simulation",
    property: /^one voter moves at a time, or all jointly/
  },
  {
    id: "M3d",
    rule: "M3",
    bug: "replacing a voter counts as one change instead of two",
    file: changes,
    find: "  before.voters.filter((id) => !next.voters.includes(id)).length\n  + next",
    replace: "  next",
    caughtBy: "simulation",
    property: /^one voter moves at a time, or all jointly/
  },
  {
    id: "M3e",
    rule: "M3",
    bug: "all voters can be removed at once",
    file: configuration,
    find: `if (voters.length === 0) return "a cluster needs at least one voter"`,
    replace: "",
    caughtBy: "tests",
    tests: [membership],
    property: /zero voters, unknown servers and twice the same id are refused/
  },
  {
    id: "M3f",
    rule: "M3",
    bug: "a repeated request for a pending change is refused",
    file: changes,
    find: "return isSame(next, before) ? before : problem(next) ?? next",
    replace: "return problem(next) ?? { ...next }",
    caughtBy: "tests",
    tests: ["test/domain/MembershipReconfigure.test.ts"],
    property: /completes for both callers/
  },
  {
    id: "M3g",
    rule: "M3",
    bug: "an existing member is added a second time",
    file: changes,
    find: "learners: isVoter ? before.learners : having(before.learners, id),",
    replace: "learners: having(before.learners, id),",
    caughtBy: "tests",
    tests: [membership],
    property: /a change that is already in force is confirmed by a majority/
  },
  {
    id: "M3h",
    rule: "M3",
    bug: "a removed learner is still marked to become a voter",
    file: changes,
    find: "learners: without(learners, id),\n        joining: without(joining, id)\n      })",
    replace: "learners: without(learners, id)\n      })",
    caughtBy: "tests",
    tests: ["test/domain/MembershipLearners.test.ts"],
    property: /can be removed before it has caught up/
  },
  {
    id: "M3i",
    rule: "M3",
    bug: "a demoted voter is removed from the cluster",
    file: changes,
    find: "{ ...before, voters: without(voters, id), learners: [...learners, id] }",
    replace: "pruned({ ...before, voters: without(voters, id) })",
    caughtBy: "simulation",
    property: /^a change is the one that was requested \(M3\)/
  },
  {
    id: "M3j",
    rule: "M3",
    bug: "a change is accepted although too few of the remaining voters respond",
    file: core,
    find: "?? quorumLost(state, next, nowMs) ?? notCaughtUp(state, next, nowMs)",
    replace: "?? notCaughtUp(state, next, nowMs)",
    caughtBy: "tests",
    tests: [membership],
    property: /removing a server that is up while another is down/
  },
  {
    id: "M3k",
    rule: "M3",
    bug: "a second server at another address can get an existing id",
    file: changes,
    find: "if (address !== undefined && known !== undefined && known !== address) {",
    replace: "if (address === \"\") {",
    caughtBy: "tests",
    tests: [membership],
    property: /a change that is already in force is confirmed by a majority/
  },
  {
    id: "M3l",
    rule: "M3",
    bug: "a joint configuration keeps the address of a learner that it removes",
    file: changes,
    find:
      "  pruned({ ...next, outgoing: before.voters, addresses: new Map([...before.addresses, ...next.addresses]) })",
    replace: "  ({ ...next, outgoing: before.voters, addresses: new Map([...before.addresses, ...next.addresses]) })",
    caughtBy: "tests",
    tests: ["test/domain/Quorum.test.ts"],
    property: /knows the addresses of all members while it is joint/
  },
  {
    id: "M3m",
    rule: "M3",
    bug: "a new leader assumes that voters are up although they have never answered it",
    file: core,
    find: "return progress.hasAnswered ? \"heard\" : \"unknown\"",
    replace: "return \"heard\"",
    caughtBy: "tests",
    tests: ["test/domain/MembershipReconfigure.test.ts"],
    property: /does not assume that a voter is up before it has answered/
  },
  {
    id: "M3n",
    rule: "M3",
    bug: "one request may name a server twice",
    file: changes,
    find: "if (twice !== undefined) return `",
    replace: "if (twice === \"\") return `",
    caughtBy: "tests",
    tests: ["test/domain/MembershipInterrupted.test.ts", membership],
    property: /changes that undo each other|twice the same id/
  },
  {
    id: "M3o",
    rule: "M3",
    bug: "a configuration of any size is written",
    file: core,
    find: " ?? tooLarge(nextToAppend(latest, next))",
    replace: "",
    caughtBy: "tests",
    tests: ["test/domain/MembershipReconfigure.test.ts"],
    property: /even if only the joint configuration is/
  }
]
