/**
 * Rivals in an election (rules V4 and V10): bugs that split votes, delay the next election, or let
 * a server yield for ever.
 */
import type { Canary } from "./canaries.ts"

const directed = {
  file: "src/domain/SplitVotes.ts",
  caughtBy: "tests",
  tests: ["test/domain/SplitVotes.test.ts"]
} as const

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "V4e",
    rule: "V4",
    bug: "no pre-candidate yields to its rival",
    file: "src/domain/Election.ts",
    find: "if (message.voteGranted && SplitVotes.isYielding(state, turn.nowMs)) return state",
    replace: "",
    caughtBy: "tests",
    tests: ["test/services/RaftNodeFailover.test.ts"],
    property: /of three servers whose messages take 110 ms/
  },
  {
    ...directed,
    id: "V4f",
    rule: "V4",
    bug: "two pre-candidates yield to each other",
    find: "id < state.id ||",
    replace: "id !== state.id ||",
    property: /yields to a rival with a lower id or a longer log, and to no other/
  },
  {
    ...directed,
    id: "V4g",
    rule: "V4",
    bug: "a pre-candidate yields anew whenever its rival asks",
    find: ` || state.rival !== undefined) return state`,
    replace: ") return state",
    property: /is elected although a rival that cannot win asks in each of its rounds/
  },
  {
    ...directed,
    id: "V10j",
    rule: "V10",
    bug: "the election after a split vote waits for the full grace",
    find: "silent.length <= 1",
    replace: "silent.length < 0",
    property: /asks again at once after a split vote with a dead leader/
  },
  {
    ...directed,
    id: "V10k",
    rule: "V10",
    bug: "a candidate with a rival does not wait for slow voters",
    find: "silent.length <= 1",
    replace: "silent.length >= 0",
    property: /keeps the extension while slow voters may still elect it/
  }
]
