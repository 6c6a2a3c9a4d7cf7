/**
 * Metrics of a leader that replaces silent voters (`--keep-voters`). Other servers leave them out.
 */
import { gauge, type Metric } from "./Metric.ts"

export const all: ReadonlyArray<Metric> = [
  gauge(
    "titan_raft_peer_replacement_seconds",
    "On a leader with `--keep-voters`: the time until it replaces a silent voter or removes a silent learner; 0 while that is due",
    ({ status: { configuration, keptVoters } }) =>
      keptVoters?.silent?.map(({ id, leftMs }) => ({
        labels: { peer: id, kind: configuration.voters.includes(id) ? "voter" : "learner" },
        value: leftMs / 1000
      })),
    "peer",
    "kind"
  ),
  gauge(
    "titan_raft_spares_ready",
    "On a leader with `--keep-voters`: how many spares have caught up, and could take the place of a voter",
    ({ status }) => status.keptVoters?.ready?.length
  )
]
