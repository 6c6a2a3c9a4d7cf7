/**
 * The page that shows a recorded test run: a summary of the rule that it violated, the controls,
 * the space-time diagram and the details of the selected event.
 */
import type { VNode } from "preact"
import { useMemo, useState } from "preact/hooks"
import { causesOf } from "../model/Causes.ts"
import { findDivergence } from "../model/Divergence.ts"
import { eventAt, type Run } from "../model/Run.ts"
import { makeScene } from "../model/Scene.ts"
import { violationEvent } from "../model/Steps.ts"
import { moment, sentence } from "../model/Words.ts"
import { Controls } from "./Controls.tsx"
import { Details } from "./Details.tsx"
import { DiagramPanel } from "./DiagramPanel.tsx"
import { EventList } from "./EventList.tsx"
import { Filters } from "./Filters.tsx"
import { Help } from "./Help.tsx"
import { Summary } from "./Summary.tsx"
import { usePosition } from "./usePosition.ts"
import { useSteps } from "./useSteps.ts"

export const App = ({ run }: { readonly run: Run }): VNode => {
  const divergence = useMemo(() => run.recording.violation === null ? undefined : findDivergence(run), [run])
  const [position, set] = usePosition(run, divergence)
  const { event, explained, hasHeartbeats, hiddenKinds, hiddenNodes, isBrief, key } = position
  const causes = useMemo(() => explained === undefined ? [] : causesOf(run, explained), [run, explained])
  const highlighted = useMemo(() => causes.length === 0 ? undefined : new Set(causes), [causes])
  const scene = useMemo(() => {
    const always = new Set([...causes, ...run.recording.violation === null ? [] : [violationEvent(run)]])
    return makeScene(run, {
      hiddenNodes,
      hiddenKinds,
      key,
      hasHeartbeats,
      only: isBrief ? highlighted : undefined,
      always
    })
  }, [run, causes, highlighted, hiddenNodes, hiddenKinds, key, hasHeartbeats, isBrief])
  const [isHelpOpen, openHelp] = useState(false)
  const [isListed, list] = useState(false)

  const { jump, select, step } = useSteps({ run, event, causes, shown: scene.layout.shown, set, openHelp })

  return (
    <>
      <Summary run={run} divergence={divergence} onSelect={select} />
      <Controls run={run} position={position} causes={causes} step={step} jump={jump} set={set} />
      <Filters run={run} position={position} set={set} onHelp={() => openHelp(true)} />
      <main>
        <DiagramPanel scene={scene} selected={event} highlighted={highlighted} onSelect={set} />
        <aside aria-label="Details">
          <div class="tabs" role="group" aria-label="View">
            <button type="button" aria-pressed={!isListed} onClick={() => list(false)}>Selected event</button>
            <button type="button" aria-pressed={isListed} onClick={() => list(true)}>Events as text</button>
          </div>
          {isListed
            ? <EventList run={run} shown={scene.layout.shown} selected={event} onSelect={select} />
            : <Details run={run} position={position} onSelect={select} set={set} />}
        </aside>
      </main>
      <p class="hidden-label" aria-live="polite">{sentence(run, event)}, at {moment(eventAt(run, event).atMs)}</p>
      <Help isOpen={isHelpOpen} onClose={() => openHelp(false)} />
    </>
  )
}
