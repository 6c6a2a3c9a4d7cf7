/**
 * Seeds that CI always runs. A seed that found a bug stays, with a line about the bug. If
 * the meaning of seeds changes (`Swarm.ts`), each of them becomes another run, and the line still
 * says what kind of run it was.
 */
export const keptSeeds: ReadonlyArray<{ readonly seed: number; readonly why: string }> = [
  { seed: 42, why: "a sample with transactions, leases and watches" },
  { seed: 385, why: "a late denial of a request from an older term took back a vote that had been granted" },
  { seed: 76, why: "The log of a new cluster moved to its first index while its leader handed over (rule M7)." },
  { seed: 758, why: "a leader heard only servers whose log had begun further on, and stepped down (rule V9)" },
  {
    seed: 714,
    why: "a leader outside of a joint configuration stayed in it while it handed over, as it must (M6, M7)"
  },
  { seed: 20_808_121, why: "a new cluster refused sessions that were opened while it waited for a member (R5)" },
  { seed: 20_813_032, why: "without pre-vote, a server that was added again deposed the leader during a write" },
  { seed: 211_728_011, why: "without stickiness, a server whose removal needed a snapshot deposed every leader" },
  { seed: 33_361_712, why: "a removed server ran on, because the operator stopped it in the instant of its start" }
]
