import { it } from "@effect/vitest"
import { Effect } from "effect"
import { Configuration } from "titan-raft"
import { TransportContract } from "titan-raft/testing"
import * as PortTransport from "./portTransport.ts"

const checks = TransportContract.checks(Effect.sync((): TransportContract.Harness => {
  const hub = new PortTransport.Hub()
  return {
    start: (id) => PortTransport.make(id, hub.connect(id)),
    configuration: (...voters) => Configuration.ofVoters(voters)
  }
}))

for (const { name, run } of checks) it.live(name, () => run, 30_000)
