/** Lets a server take over from a process that still has its data directory and its ports. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { createServer } from "node:net"
import { awaitFree } from "../../layers/storage/wal/DirectoryLock.ts"
import type { StorageError } from "../../services/Storage.ts"
import type { Cluster, Place } from "../settings/ClusterSettings.ts"

/**
 * The schedule for retrying a port that is in use, for one second in all. The system frees the
 * ports of a killed process slightly later than the lock on its data directory.
 */
const portAttempts = { schedule: Schedule.spaced("50 millis"), times: 20 }

const probe = ({ host, port }: Place): Effect.Effect<void, "InUse"> =>
  Effect.callback((resume) => {
    const server = createServer((socket) => socket.destroy())
    server.once(
      "error",
      ({ code }: NodeJS.ErrnoException) => resume(code === "EADDRINUSE" ? Effect.fail("InUse") : Effect.void)
    )
    // Without `exclusive`, a worker of node:cluster would share its parent's listener, instead of
    // testing whether it can bind the port itself.
    server.listen({ host, port, exclusive: true }, () => server.close(() => resume(Effect.void)))
  })

/**
 * Waits until the previous process, if there is one, has freed the directory and the ports. A port
 * that stays in use is no error here, because the later attempt to listen reports it.
 */
export const awaitPredecessor = Effect.fnUntraced(
  function*(
    directory: string,
    { etcd, listen }: Pick<Cluster, "etcd" | "listen">
  ): Effect.fn.Return<void, StorageError> {
    if (!(yield* awaitFree(directory))) return
    for (const place of etcd === undefined ? [listen] : [listen, etcd]) {
      yield* Effect.ignore(Effect.retry(probe(place), portAttempts))
    }
  }
)
