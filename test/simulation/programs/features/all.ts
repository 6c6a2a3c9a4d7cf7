/** All features that are simulated. */
import type { Feature } from "../../../../src/testing/programs/Stage.ts"
import { backlogs } from "./backlogs.ts"
import { barriers } from "./barriers.ts"
import { counters } from "./counters.ts"
import { deliveries } from "./deliveries.ts"
import { elections } from "./elections.ts"
import { entities } from "./entities.ts"
import { jobs } from "./jobs.ts"
import { locks } from "./locks.ts"
import { machines } from "./machines.ts"
import { queues } from "./queues.ts"
import { semaphores } from "./semaphores.ts"
import { watches } from "./watches.ts"

export const features: ReadonlyArray<Feature> = [
  locks,
  elections,
  semaphores,
  barriers,
  counters,
  jobs,
  queues,
  backlogs,
  watches,
  entities,
  machines,
  deliveries
]
