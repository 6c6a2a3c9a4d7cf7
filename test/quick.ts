/**
 * The files of `npm test`: the core, the driver, a short simulation, and the main path of each
 * feature. Their tests with a tag run elsewhere, and CI runs all other files too.
 */
import { globSync } from "node:fs"
import { resolve } from "node:path"

export const quick: Array<string> = [
  // The core and the driver
  "test/{domain,scenarios,support}/**/*",
  "test/services/*",
  "test/services/{client,node/apply,node/loops,node/reads,node/requests}/*",
  // The disk and the network
  "test/layers/wire/*",
  "test/layers/teams/GuardedNode",
  "test/layers/storage/{StorageFile,StorageMemory}",
  "test/layers/peer/{TransportMemory,TransportSocket}",
  "test/layers/client-protocol/RaftClientHttp",
  // The test kit; the counter's test has a short simulation
  "test/testing/{InMemory,TestCluster}",
  "examples/{cluster,counter,cron,flags,job,queue,reminders,tally}",
  // The store and the server
  "test/{features/KeyValueStore,layers/kv/KeyValueClient}",
  "test/server/{api/KeyValueHttp,etcd/Port,metrics/Metrics,Server}",
  "test/cli/{Program,TitanUsage,data/RestoreArchive}",
  // Features
  "test/features/coordination/{Barrier,Counter,Election,Lock,Semaphore}",
  "test/features/{queue/JobQueue,cron/CronJob,sql/Database,effect-cluster/EffectCluster}",
  "test/promise/{Cache,CircuitBreaker,JobSteps,Locks,Queue,RateLimit,Serve}"
].map((name) => `${name}.test.ts`)

const files = new Set(globSync(quick, { cwd: resolve(import.meta.dirname, "..") }))

export const isQuick = (file: string): boolean => files.has(file)
