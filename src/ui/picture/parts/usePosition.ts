/** Keeps the selected event and the filters (the page's `Position`) in the URL. */
import { useEffect, useMemo, useState } from "preact/hooks"
import type { Divergence } from "../model/Divergence.ts"
import { formatPosition, parsePosition, type Position } from "../model/Position.ts"
import type { Run } from "../model/Run.ts"
import { listTargets, violationEvent } from "../model/Steps.ts"

/** Returns the position at which the page opens: the violation, or else the first election. */
const findStart = (run: Run, divergence: Divergence | undefined): Position => {
  const { violation } = run.recording
  const broken = violation === null ? undefined : violation.event ?? divergence?.event ?? violationEvent(run)
  return {
    event: broken ?? listTargets(run, "Election")[0] ?? 0,
    call: undefined,
    explained: broken,
    hiddenNodes: new Set(),
    hiddenKinds: new Set(),
    key: "",
    hasHeartbeats: false,
    isBrief: false
  }
}

export type SetPosition = (changes: Partial<Position>) => void

export const usePosition = (run: Run, divergence: Divergence | undefined): readonly [Position, SetPosition] => {
  const start = useMemo(() => findStart(run, divergence), [run, divergence])
  const [position, replace] = useState(() => parsePosition(location.hash, run.recording, start))
  useEffect(() => {
    const changed = (): void => replace(parsePosition(location.hash, run.recording, start))
    addEventListener("hashchange", changed)
    return () => removeEventListener("hashchange", changed)
  }, [run, start])
  const set: SetPosition = (changes) =>
    replace((old) => {
      const next = { ...old, ...changes }
      // Use `replaceState`, so that each step doesn't add an entry to the browser's history.
      history.replaceState(null, "", formatPosition(next, run.recording, start))
      return next
    })
  return [position, set]
}
