/** Fills Go's cache, because the first build takes longer than a test may on a busy machine. */
import * as Effect from "effect/Effect"
import { temporaryDirectory } from "../../processes/withCluster.ts"
import * as Programs from "./Programs.ts"

process.stderr.write("Compiling etcd's libraries…\n")
await Effect.runPromise(
  Effect.scoped(Effect.flatMap(temporaryDirectory, (folder) => Programs.build("integration", folder)))
)
