/** A hook that keeps the cluster's locks and leases up to date while its component is mounted. */
import { useEffect, useState } from "preact/hooks"
import type { RequestFailed } from "../state/Requests.ts"
import { LockReader, type Snapshot } from "./LockReader.ts"

export interface Locks {
  /** `undefined` until the first answer. */
  readonly snapshot: Snapshot | undefined
  readonly problem: RequestFailed | undefined
}

export const useLocks = (): Locks => {
  const [snapshot, setSnapshot] = useState<Snapshot>()
  const [problem, setProblem] = useState<RequestFailed>()
  useEffect(() => {
    const stop = new AbortController()
    void new LockReader(stop.signal, setSnapshot).run(setProblem)
    return () => stop.abort()
  }, [])
  return { snapshot, problem }
}
