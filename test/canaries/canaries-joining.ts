/**
 * Servers that join (rule M8), the replacement of silent members (rule M9), and entries that a
 * program can't read (rule L14).
 */
import type { Canary } from "./canaries.ts"

const joining = {
  rule: "M8",
  file: "src/domain/Joining.ts",
  caughtBy: "tests",
  tests: ["test/domain/Joining.test.ts"]
} as const

const replacing = {
  rule: "M9",
  file: "src/domain/Replacements.ts",
  caughtBy: "tests",
  tests: ["test/domain/Replacements.test.ts"]
} as const

const dying = { rule: "M9", file: "src/domain/Silences.ts", caughtBy: "simulation", clients: "deaths" } as const

const skipping = {
  rule: "L14",
  file: "src/domain/UnreadableEntries.ts",
  caughtBy: "tests",
  tests: ["test/domain/UnreadableEntries.test.ts"]
} as const

export const canaries: ReadonlyArray<Canary> = [
  {
    ...joining,
    id: "M8a",
    bug: "a joiner votes",
    file: "src/domain/Election.ts",
    find: "if (isJoining(state) || last.index",
    replace: "if (last.index",
    property: /helps to elect no candidate that has an outdated configuration/
  },
  {
    ...joining,
    id: "M8b",
    bug: "a joiner stores and acknowledges entries",
    file: "src/domain/Replication.ts",
    find: "if (isJoining(follower)) return",
    replace: "if (false) return",
    property: /neither stores nor acknowledges entries/
  },
  {
    ...joining,
    id: "M8c",
    bug: "a joiner installs a snapshot before it has an answer",
    find: "wantedIndex(state) ?? Infinity",
    replace: "wantedIndex(state) ?? 0",
    property: /does not elect itself from an old snapshot/
  },
  {
    ...joining,
    id: "M8d",
    bug: "a joiner installs a snapshot that ends before the answer",
    find: "index >= (wantedIndex(state) ?? Infinity)",
    replace: "wantedIndex(state) !== undefined",
    property: /installs only a snapshot that reaches the index/
  },
  {
    ...joining,
    id: "M8e",
    bug: "the leader takes a joiner's request for that of a read, and counts the joiner",
    file: "src/domain/FollowerReads.ts",
    find: "return Joining.isJoinAsk(message.ask) ?",
    replace: "return false ?",
    property: /commits nothing for a deposed leader/
  },
  {
    ...joining,
    id: "M8f",
    bug: "the leader answers with an entry from before the request",
    find: "readIndex: known.index",
    replace: "readIndex: known.index - 1",
    property: /answers only after a majority has committed an entry that is newer/
  },
  {
    ...joining,
    id: "M8g",
    bug: "the no-op of an earlier process serves a later one",
    find: "known?.ask === ask",
    replace: "known !== undefined",
    property: /appends another entry if another process/
  },
  {
    ...joining,
    id: "M8h",
    bug: "a joiner takes the answer to an earlier process",
    find: " && ask === askOf(state)",
    replace: "",
    property: /ignores an answer to an earlier process/
  },
  {
    ...joining,
    id: "M8i",
    bug: "a joiner keeps the index of an earlier leader",
    find: "joinsAt?.term === term ? joinsAt.index : undefined",
    replace: "joinsAt?.index",
    property: /asks a new leader again/
  },
  {
    ...joining,
    id: "M8j",
    bug: "the leader answers before its no-op is committed",
    find: "if (commitIndex < known.index) return state",
    replace: "",
    property: /steps down if it has lost its majority/
  },
  {
    ...joining,
    id: "M8k",
    bug: "the leader appends a no-op during a transfer",
    find: " || role.transfer !== undefined",
    replace: "",
    property: /appends nothing during a transfer/
  },
  {
    ...joining,
    id: "M8l",
    bug: "the leader appends no entry, so a candidate with the vote of a lost disk can win",
    find: "const index = log.lastIndex + 1",
    replace: `const index = log.lastIndex
  return { ...state, role: { ...role, joinAsks: new Map(role.joinAsks).set(from, { ask, index }) } }`,
    property: /cannot win with a vote from before the voter lost its disk/
  },
  {
    ...joining,
    id: "M8m",
    bug: "a server that still asks for its cluster has the rights of its list",
    file: "src/domain/NodeState.ts",
    find: "awaitsBeginning === true || ",
    replace: "",
    property: /still asks which cluster/
  },
  {
    ...joining,
    id: "M8n",
    bug: "an empty server with a list of the others is no joiner",
    file: "src/domain/NodeState.ts",
    find: "!Configuration.isMember(configuration.latest, id))",
    replace: "Configuration.isUnknown(configuration.latest))",
    property: /with a list of the other servers/
  },
  {
    ...joining,
    id: "M8o",
    bug: "a joiner stands for election",
    file: "src/domain/Election.ts",
    find: " || isJoining(state)) return standBy",
    replace: ") return standBy",
    property: /does not stand for election when its leader falls silent/
  },
  {
    ...joining,
    id: "M8p",
    bug: "a joiner takes over from a leader",
    file: "src/domain/Transfer.ts",
    find: " && !isJoining(state)",
    replace: "",
    property: /does not stand for election when a leader hands over/
  },
  {
    ...joining,
    id: "M8q",
    bug: "a joiner follows every later answer, so a busy leader never has its snapshot",
    find: " && wantedIndex(state) === undefined",
    replace: "",
    property: /asks for a snapshot at the index of the leader's first answer/
  },
  {
    ...joining,
    id: "M8r",
    bug: "the request of an empty voter keeps a leader without a majority in office",
    find: " || !state.configuration.latest.learners.includes(joiner)",
    replace: "",
    property: /steps down if it has lost its majority/
  },
  {
    ...joining,
    id: "M8s",
    bug: "the driver receives a snapshot that the joiner must discard, and never takes it again",
    file: "src/services/node/snapshots/SnapshotReceiver.ts",
    find: "if (isJoining(node) && Joining.wantedIndex(node) === undefined) return undefined",
    replace: "",
    tests: ["test/services/node/snapshots/SnapshotSender.test.ts"],
    property: /takes no piece before it knows which snapshot it needs/
  },
  {
    ...joining,
    id: "M8t",
    bug: "the leader appends a no-op before its log has moved",
    find: "mustMove(state) || ",
    replace: "",
    property: /appends nothing before the log of a recovered cluster has jumped/
  },
  {
    ...replacing,
    id: "M9a",
    bug: "a spare is promoted beyond the number",
    find: "voters.length >= keepVoters",
    replace: "voters.length > keepVoters",
    property: /keeps an extra server as a spare learner/
  },
  {
    ...replacing,
    id: "M9b",
    bug: "a voter is replaced at its first silence",
    find: "silentMs(id) >= settings.replaceAfterMs",
    replace: "silentMs(id) > 0",
    property: /only after it has been silent for the configured time/
  },
  {
    ...replacing,
    id: "M9c",
    bug: "a read replica gets a vote",
    find: "return joining.filter(",
    replace: "return state.configuration.latest.learners.filter(",
    property: /never promotes a read replica/
  },
  {
    ...replacing,
    id: "M9d",
    bug: "a silent voter is removed without a replacement",
    find: "...overdue(state, learners)",
    replace: "...overdue(state, [...voters, ...learners])",
    property: /keeps a dead voter until a spare has caught up/
  },
  {
    ...replacing,
    id: "M9e",
    bug: "the leader's own pause counts as the silence of others",
    file: "src/domain/Silences.ts",
    find: "Math.min(heartbeatIntervalMs + nowMs - state.deadlineMs, electionTimeoutMsMax)",
    replace: "Infinity",
    property: /does not count its own pause/
  },
  {
    ...replacing,
    id: "M9f",
    bug: "a replacement takes one entry, although two voters move",
    file: "src/domain/Membership.ts",
    find: "nextToAppend(state.configuration.latest, previewed.next)",
    replace: "previewed.next",
    property: /in one joint change/
  },
  {
    ...replacing,
    id: "M9g",
    bug: "a new leader starts the wait anew",
    file: "src/domain/RoleChange.ts",
    find: "...Silences.inherit(state, turn.nowMs),",
    replace: "...state, silences: undefined,",
    property: /continues the wait of its predecessors/
  },
  {
    ...replacing,
    id: "M9h",
    bug: "a new leader replaces a voter before it has called it",
    file: "src/domain/Silences.ts",
    find: "Math.min(ms - ageMs, msMax)",
    replace: "ms - ageMs",
    property: /waits for the first answer/
  },
  {
    ...replacing,
    id: "M9i",
    bug: "a new leader relies on an old measurement",
    file: "src/domain/Silences.ts",
    find: "ms - ageMs",
    replace: "ms",
    property: /measurement from long ago/
  },
  {
    ...replacing,
    id: "M9j",
    bug: "a follower remembers a silence that has ended",
    file: "src/domain/Silences.ts",
    find: "(silences === undefined && state.silences === undefined)",
    replace: "silences === undefined",
    property: /has answered its predecessor in between/
  },
  {
    ...replacing,
    id: "M9k",
    bug: "a voter that stores nothing counts as working",
    file: "src/domain/Silences.ts",
    find: "if (!latest.voters.includes(id)) return true",
    replace: "return true",
    property: /became a voter with a hung disk/
  },
  {
    ...replacing,
    id: "M9l",
    bug: "a slow voter counts as silent",
    file: "src/domain/Silences.ts",
    find: "matchIndex > knownIndex || ",
    replace: "",
    property: /only slow/
  },
  {
    ...replacing,
    id: "M9m",
    bug: "a voter that gets a snapshot counts as silent",
    file: "src/domain/Silences.ts",
    find: " || isGettingSnapshot(state, id, progress)",
    replace: "",
    property: /while it gets a snapshot/
  },
  {
    ...replacing,
    id: "M9n",
    bug: "a voter with a full disk may wait for a snapshot forever",
    file: "src/domain/Silences.ts",
    find: " && role.troubles?.failingDisks.includes(id) !== true",
    replace: "",
    property: /needs a snapshot, and reports/
  },
  {
    ...replacing,
    id: "M9o",
    bug: "a spare with a failing disk gets the vote",
    find: "!failingDisks.includes(id)",
    replace: "true",
    property: /spare that reports a failing disk/
  },
  {
    ...replacing,
    id: "M9p",
    bug: "the choice of a spare ignores cuts",
    find: "countCuts(a) - countCuts(b)",
    replace: "0",
    property: /spare that can't reach a voter/
  },
  {
    ...dying,
    id: "M9q",
    bug: "a voter whose disk is full or hangs is never replaced",
    find: "if (!latest.voters.includes(id)) return true",
    replace: "return true",
    property: /a spare with a failed disk keeps no vote/
  },
  {
    ...dying,
    id: "M9r",
    bug: "every election ends the measurement of silences",
    find: "keepVoters > 0 && ms > 0",
    replace: "false",
    property: /short pauses don't prevent a replacement/
  },
  {
    ...dying,
    id: "M9s",
    bug: "a new leader counts the time without a leader as silence",
    find: "ms - ageMs",
    replace: "ms + ageMs",
    property: /counts no more silence than there was/
  },
  {
    ...skipping,
    id: "L14a",
    bug: "a follower stores an entry that it can't read",
    file: "src/domain/Replication.ts",
    find: "unreadableIndex !== undefined && ",
    replace: "false && ",
    property: /neither stores nor answers the message/
  },
  {
    ...skipping,
    id: "L14b",
    bug: "a follower asks for a snapshot that can't have the entry",
    find: "if (index > leaderCommit) return state",
    replace: "",
    property: /neither stores nor answers the message/
  },
  {
    ...skipping,
    id: "L14c",
    bug: "a follower takes snapshots for ever",
    find: "const snapshotsMax = 3",
    replace: "const snapshotsMax = Infinity",
    property: /stores such an entry after three snapshots/
  }
]
