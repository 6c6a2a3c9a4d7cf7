/**
 * Measures how long ago the server sent its last report on the cluster (a *view*), to notice that
 * the page has lost its connection.
 */
import { useEffect, useState } from "preact/hooks"
import { useCluster } from "../state/Cluster.ts"
import { findLostServer, type Problem } from "./Problems.ts"

/**
 * Returns the milliseconds since the last view, in steps of a second. The page's own clock measures
 * them, because the clock of the server may differ. Time in which the page is hidden doesn't count,
 * because it gets no views then.
 */
const useViewAge = (): number => {
  const { view } = useCluster()
  const [ageMs, set] = useState(0)
  useEffect(() => {
    let startMs = performance.now()
    const restart = () => {
      startMs = performance.now()
      set(0)
    }
    restart()
    const timer = setInterval(() => document.hidden || set(performance.now() - startMs), 1000)
    document.addEventListener("visibilitychange", restart)
    return () => {
      clearInterval(timer)
      document.removeEventListener("visibilitychange", restart)
    }
  }, [view])
  return ageMs
}

/** Returns a problem to show if the page has lost contact with its server, or else `undefined`. */
export const useLostServer = (): Problem | undefined => {
  const { problem, view } = useCluster()
  const ageMs = useViewAge()
  return view === undefined ? undefined : findLostServer(view, ageMs, problem === undefined ? "connected" : "lost")
}
