/** Buttons that step through the events and jump to elections, faults and violations. */
import type { VNode } from "preact"
import { useMemo } from "preact/hooks"
import type { Position } from "../model/Position.ts"
import { eventAt, type Run } from "../model/Run.ts"
import { type Along, type Direction, listTargets, type Target } from "../model/Steps.ts"
import type { SetPosition } from "./usePosition.ts"

interface StepProps {
  readonly label: string
  readonly hint: string
  readonly onStep: (direction: Direction) => void
  readonly count?: number
}

const Steps = ({ count = 1, hint, label, onStep }: StepProps): VNode => (
  <span class="steps" role="group" aria-label={label}>
    <button
      type="button"
      disabled={count === 0}
      title={`Previous (${hint})`}
      onClick={() => onStep(-1)}
    >
      <span aria-hidden="true">↑</span>
      <span class="hidden-label">Previous: {label}</span>
    </button>
    <span class={count === 0 ? "muted" : ""}>{label}</span>
    <button
      type="button"
      disabled={count === 0}
      title={`Next (${hint})`}
      onClick={() => onStep(1)}
    >
      <span aria-hidden="true">↓</span>
      <span class="hidden-label">Next: {label}</span>
    </button>
  </span>
)

interface Props {
  readonly run: Run
  readonly position: Position
  readonly causes: ReadonlyArray<number>
  readonly step: (along: Along, direction: Direction) => void
  readonly jump: (target: Target, direction: Direction) => void
  readonly set: SetPosition
}

const jumps: ReadonlyArray<readonly [target: Target, label: string, hint: string]> = [
  ["Election", "Election", "e"],
  ["Fault", "Fault", "f"],
  ["Violation", "Violation", "v"]
]

export const Controls = ({ causes, jump, position, run, set, step }: Props): VNode => {
  const counts = useMemo(() => jumps.map(([target]) => listTargets(run, target).length), [run])
  const { event, explained, isBrief } = position
  const name = run.recording.nodes[eventAt(run, event).node] ?? ""
  return (
    <div class="controls" role="toolbar" aria-label="Steps">
      <Steps label="Event" hint="arrow keys" onStep={(direction) => step("All", direction)} />
      <Steps label={`On ${name}`} hint="Shift and arrow keys" onStep={(direction) => step("Server", direction)} />
      <Steps label="Cause" hint="← →" count={causes.length} onStep={(direction) => step("Cause", direction)} />
      <span class="gap" />
      {jumps.map(([target, label, hint], i) => (
        <Steps
          key={target}
          label={label}
          hint={hint}
          count={counts[i] ?? 0}
          onStep={(direction) => jump(target, direction)}
        />
      ))}
      <span class="gap" />
      {explained !== undefined && (
        <>
          <label>
            <input type="checkbox" checked={isBrief} onChange={() => set({ isBrief: !isBrief })} />
            Only what led to it
          </label>
          <button type="button" onClick={() => set({ explained: undefined, isBrief: false })}>Stop highlighting</button>
        </>
      )}
    </div>
  )
}
