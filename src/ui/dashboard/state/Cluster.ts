/**
 * Receives the state of the cluster from the server that serves this page, as a stream of
 * server-sent events, and provides it to all components.
 */
import { createContext } from "preact"
import { useContext, useEffect, useState } from "preact/hooks"
import { type Cluster, nothing, receive } from "./ClusterMessages.ts"
import { RequestFailed, subscribe } from "./Requests.ts"
import { setServerTime } from "./ServerClock.ts"
import { tokenLimits } from "./TokenRights.ts"

const Context = createContext<Cluster>(nothing)

export const ClusterProvider = Context.Provider

export const useCluster = (): Cluster => useContext(Context)

const reconnectMs = 500

/** Keeps a connection to the server. Opens a new one when `attempt` changes, as after a login. */
export const useConnection = (attempt: number): Cluster => {
  const [cluster, set] = useState(nothing)
  useEffect(() => {
    const stop = new AbortController()
    const run = async () => {
      while (!stop.signal.aborted) {
        const problem = await subscribe("cluster", (message) => set((before) => receive(before, message)), stop.signal)
          .then(
            () => new RequestFailed(0, { message: "the server of this page has closed the connection" }),
            (error: unknown) =>
              error instanceof RequestFailed ? error : new RequestFailed(0, { message: String(error) })
          )
        if (stop.signal.aborted) return
        set((before) => ({ ...before, problem }))
        // Don't reconnect after a 401, because that needs another token from the user.
        if (problem.status === 401) return
        await new Promise((resolve) => setTimeout(resolve, reconnectMs))
      }
    }
    void run()
    return () => stop.abort()
  }, [attempt])
  useEffect(() => {
    if (cluster.view !== undefined) setServerTime(cluster.view.timeMs)
  }, [cluster.view])
  // Set the token's limits while rendering, not in an effect. The effects of child components run
  // first, and they already need the limits for their requests.
  tokenLimits.set(cluster.limits)
  return cluster
}
