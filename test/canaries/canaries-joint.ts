/**
 * Joint consensus (rule M4) and learners (rule M5): bugs that accept too small a majority or votes
 * that do not count, or that leave a change incomplete.
 */
import type { Canary } from "./canaries.ts"

const membership = "test/domain/Membership.test.ts"
const learners = "test/domain/MembershipLearners.test.ts"
const quorum = "src/domain/Quorum.ts"
const core = "src/domain/Membership.ts"
const configuration = "src/domain/Configuration.ts"
const changes = "src/domain/ConfigurationChanges.ts"

const reachedFind = "return outgoing.length === 0 ? reached : Math.min(reached, reachedBy(outgoing, valueOf))"
const tallyFind = `  if (outgoing.length === 0 || outcome === "lost") return outcome`
const readyFind = "if (commitIndex < latestIndex || commitIndex < role.termStartIndex) return current"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "M4a",
    rule: "M4",
    bug: "the new majority commits alone",
    file: quorum,
    find: reachedFind,
    replace: "return reached",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:Durability \(rule L6\)|a read is confirmed by a majority)/
  },
  {
    id: "M4b",
    rule: "M4",
    bug: "the old majority commits alone",
    file: quorum,
    find: reachedFind,
    replace: "return outgoing.length === 0 ? reached : reachedBy(outgoing, valueOf)",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:Durability \(rule L6\)|a read is confirmed by a majority)/
  },
  {
    id: "M4c",
    rule: "M4",
    bug: "either majority commits",
    file: quorum,
    find: reachedFind,
    replace: "return outgoing.length === 0 ? reached : Math.max(reached, reachedBy(outgoing, valueOf))",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:Durability \(rule L6\)|a read is confirmed by a majority)/
  },
  {
    id: "M4d",
    rule: "M4",
    bug: "a majority of old and new voters together commits",
    file: quorum,
    find: reachedFind,
    replace: "return outgoing.length === 0 ? reached : reachedBy([...new Set([...voters, ...outgoing])], valueOf)",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:Durability \(rule L6\)|a read is confirmed by a majority)/
  },
  {
    id: "M4e",
    rule: "M4",
    bug: "the new voters elect alone",
    file: quorum,
    find: tallyFind,
    replace: "  if (outgoing.length >= 0) return outcome",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:an election|a pre-vote) is won with the (?:votes|grants) of a majority/
  },
  {
    id: "M4f",
    rule: "M4",
    bug: "the old voters elect alone",
    file: quorum,
    find: tallyFind,
    replace:
      "  if (outgoing.length > 0) return countVotes(outgoing, votes)\n  if (outgoing.length === 0) return outcome",
    caughtBy: "tests",
    tests: [membership],
    property: /the old majority alone elects no leader/
  },
  {
    id: "M4g",
    rule: "M4",
    bug: "either majority elects",
    file: quorum,
    find: tallyFind,
    replace: `  if (outgoing.length === 0 || outcome === "won") return outcome`,
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:an election|a pre-vote) is won with the (?:votes|grants) of a majority/
  },
  {
    id: "M4h",
    rule: "M4",
    bug: "a joint configuration ends before it is committed",
    file: core,
    find: readyFind,
    replace:
      "if ((commitIndex < latestIndex && !Configuration.isJoint(latest)) || commitIndex < role.termStartIndex) return current",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:one change at a time|the configuration changes when what came before)/
  },
  {
    id: "M4i",
    rule: "M4",
    bug: "a new leader ends a joint configuration before its no-op is committed",
    file: core,
    find: readyFind,
    replace: "if (commitIndex < latestIndex) return current",
    caughtBy: "tests",
    tests: ["test/domain/MembershipInterrupted.test.ts"],
    property: /a new leader stays in it until an entry of its own term is committed/
  },
  {
    id: "M4j",
    rule: "M4",
    bug: "a joint configuration never ends",
    file: core,
    find: "if (Configuration.isJoint(latest)) {",
    replace: "if (Configuration.isJoint(latest) && latestIndex < 0) {",
    caughtBy: "simulation",
    clients: "joint",
    property: /^Liveness/
  },
  {
    id: "M4k",
    rule: "M4",
    bug: "only the leader that started a joint configuration can end it",
    file: core,
    find: "if (Configuration.isJoint(latest)) {",
    replace: "if (Configuration.isJoint(latest) && latestIndex >= role.termStartIndex) {",
    caughtBy: "simulation",
    clients: "joint",
    property: /^Liveness/
  },
  {
    id: "M4l",
    rule: "M4",
    bug: "a joint configuration ends with the old voters instead of the new ones",
    file: changes,
    find: "pruned({ ...joint, outgoing: [] })",
    replace: "pruned({ ...joint, voters: joint.outgoing, learners: [], joining: [], outgoing: [] })",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:one voter moves at a time, or all jointly|a joint configuration is left for the requested one)/
  },
  {
    id: "M4m",
    rule: "M4",
    bug: "a leader stays in office with contact to the new majority alone",
    file: "src/domain/Replication.ts",
    find: "  Quorum.reachedByQuorum(\n    state.configuration.latest,\n    (id) => id === state.id ? nowMs",
    replace:
      "  Quorum.reachedByQuorum(\n    { ...state.configuration.latest, outgoing: [] },\n    (id) => id === state.id ? nowMs",
    caughtBy: "tests",
    tests: ["test/domain/MembershipInterrupted.test.ts"],
    property: /a leader that hears the new majority alone gives up/
  },
  {
    id: "M4n",
    rule: "M4",
    bug: "the new majority alone confirms reads",
    file: "src/domain/ReadIndex.ts",
    find: "const confirmed = Quorum.reachedByQuorum(\n    state.configuration.latest,",
    replace: "const confirmed = Quorum.reachedByQuorum(\n    { ...state.configuration.latest, outgoing: [] },",
    caughtBy: "simulation",
    clients: "joint",
    property: /^a read is confirmed by a majority that was asked after it came/
  },
  {
    id: "M4o",
    rule: "M4",
    bug: "outgoing voters of a joint configuration receive no messages",
    file: configuration,
    find: "[...new Set([...voters, ...outgoing, ...learners])]",
    replace: "[...voters, ...learners]",
    caughtBy: "tests",
    tests: [membership],
    property: /a new leader that inherits a joint configuration leaves it/
  },
  {
    id: "M4p",
    rule: "M4",
    bug: "votes of outgoing voters are ignored as answers of strangers",
    file: "src/domain/Step.ts",
    find:
      "    case \"RequestPreVoteResponse\":\n      return !Configuration.isMember(state.configuration.latest, from)",
    replace:
      "    case \"RequestPreVoteResponse\":\n      return !Configuration.isMember({ ...state.configuration.latest, outgoing: [] }, from)",
    caughtBy: "simulation",
    clients: "joint",
    property: /^(?:the votes of a majority win an election|Liveness|a higher term is adopted)/
  },
  {
    id: "M5a",
    rule: "M5",
    bug: "acknowledgements of learners count for commits",
    file: "src/domain/Replication.ts",
    find: "  const index = Quorum.reachedByQuorum(\n    state.configuration.latest,\n    (id) => state",
    replace: `  const { learners, voters } = state.configuration.latest
  const index = Quorum.reachedByQuorum(
    { ...state.configuration.latest, voters: [...voters, ...learners] },
    (id) => state`,
    caughtBy: "simulation",
    property: /^Durability \(rule L6\)/
  },
  {
    id: "M5p",
    rule: "M5",
    bug: "contact with learners keeps a leader in office",
    file: quorum,
    find: `export const reachedByQuorum = (
  { outgoing, voters }: Configuration,
  valueOf: (id: NodeId) => number
): number => {`,
    replace: `export const reachedByQuorum = (
  { learners, outgoing, voters: only }: Configuration,
  valueOf: (id: NodeId) => number
): number => {
  const voters = [...only, ...learners]`,
    caughtBy: "simulation",
    property: /^(?:a leader steps down once it has heard no majority|a read is confirmed by a majority|Durability)/
  },
  {
    id: "M5b",
    rule: "M5",
    bug: "a learner becomes a candidate",
    file: "src/domain/NodeState.ts",
    find: "if (isSelfVoter(state)) return true",
    replace: "if (Configuration.isMember(state.configuration.latest, state.id)) return true",
    caughtBy: "simulation",
    property: /^a server that knows of its removal asks for no votes \(M6\)/
  },
  {
    id: "M5c",
    rule: "M5",
    bug: "a learner that has not caught up can be promoted by hand",
    file: core,
    find: "if (latest.voters.includes(id) || hasCaughtUp(state, id, nowMs)) continue",
    replace: "if (latest.voters.includes(id) || state.role.progress.has(id)) continue",
    caughtBy: "simulation",
    property: /^a server has caught up before it becomes a voter \(M5\)/
  },

  {
    id: "M5d",
    rule: "M5",
    bug: "a learner is promoted as soon as it answers",
    file: core,
    find: "const ready = Replacements.candidates(state).find((id) => hasCaughtUp(state, id, turn.nowMs))",
    replace: "const ready = latest.joining.find((id) => state.role.progress.get(id)?.matchIndex !== 0)",
    caughtBy: "simulation",
    property: /^a server has caught up before it becomes a voter \(M5\)/
  },
  {
    id: "M5e",
    rule: "M5",
    bug: "a learner that has stopped is promoted because of an earlier round",
    file: core,
    find: "&& known?.hasKeptUp === true && isShort(state, known, nowMs)",
    replace: "&& known?.hasKeptUp === true",
    caughtBy: "tests",
    tests: [learners],
    property: /if it has stopped since it caught up/
  },

  {
    id: "M5f",
    rule: "M5",
    bug: "a learner is promoted no matter how long its rounds take",
    file: core,
    find: "hasKeptUp: isReplicating(progress) && isShort(state, known, turn.nowMs)",
    replace: "hasKeptUp: isReplicating(progress)",
    caughtBy: "tests",
    tests: [learners],
    property: /is not promoted while a round trip to it takes an election timeout/
  },

  {
    id: "M5o",
    rule: "M5",
    bug: "a learner is promoted only while it has the complete log, which never happens under steady load",
    file: core,
    find: "hasKeptUp: isReplicating(progress) && isShort(state, known, turn.nowMs)",
    replace: "hasKeptUp: isReplicating(progress) && progress.matchIndex === state.log.lastIndex",
    caughtBy: "simulation",
    property: /^Liveness/
  },

  {
    id: "M5g",
    rule: "M5",
    bug: "a round ends before the learner has the entries that the log held at its start",
    file: core,
    find: "(progress.matchIndex < known.target || progress.ackedRound < known.round)",
    replace: "progress.ackedRound < known.round",
    caughtBy: "simulation",
    property: /^a server has caught up before it becomes a voter \(M5\)/
  },
  {
    id: "M5q",
    rule: "M5",
    bug: "the response time of a learner is ignored in rounds without new entries",
    file: core,
    find: "(progress.matchIndex < known.target || progress.ackedRound < known.round)",
    replace: "progress.matchIndex < known.target",
    caughtBy: "tests",
    tests: [learners],
    property: /is not promoted while a round trip to it takes an election timeout/
  },

  {
    id: "M5i",
    rule: "M5",
    bug: "a server that has lost its state counts as caught up if its log is complete",
    file: core,
    find: `progress._tag === "Replicate" && !progress.needsState`,
    replace: `progress._tag === "Replicate"`,
    caughtBy: "tests",
    tests: [learners],
    property: /is not promoted while it has lost its state/
  },

  {
    id: "M5j",
    rule: "M5",
    bug: "learners that should become voters are never promoted",
    file: core,
    find: "if (ready === undefined) return state",
    replace: "if (ready !== \"\") return state",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "M5k",
    rule: "M5",
    bug: "only the leader that added a learner can promote it",
    file: core,
    find: "if (latest.joining.length === 0 || ",
    replace: "if (latest.joining.length === 0 || state.configuration.latestIndex < state.role.termStartIndex || ",
    caughtBy: "simulation",
    property: /^Liveness/
  },
  {
    id: "M5l",
    rule: "M5",
    bug: "learners that should stay learners are promoted, too",
    file: core,
    find:
      "if (latest.joining.length === 0 || notNow(state) !== undefined || !Replacements.mayAddVoter(state)) return state\n  const ready = Replacements.candidates(state).find((id) => hasCaughtUp(state, id, turn.nowMs))",
    replace: `if (notNow(state) !== undefined) return state
  const ready = latest.learners.find((id) => hasCaughtUp(state, id, turn.nowMs))`,
    caughtBy: "simulation",
    property: /^only a learner that is to become a voter is promoted \(M5\)/
  },
  {
    id: "M5m",
    rule: "M5",
    bug: "a learner is promoted although too few voters of the new configuration respond",
    file: core,
    find: `if (typeof next === "string" || quorumLost(state, next, turn.nowMs) !== undefined) return state`,
    replace: `if (typeof next === "string") return state`,
    caughtBy: "tests",
    tests: [learners],
    property: /is not promoted while too many voters are silent/
  },
  {
    id: "M5n",
    rule: "M5",
    bug: "a learner that does not catch up is never reported",
    file: core,
    find: "if (isDue && progress !== undefined && ",
    replace: "if (isDue && progress === undefined && ",
    caughtBy: "tests",
    tests: [learners],
    property: /reported repeatedly after 100 election timeouts|is also reported/
  }
]
