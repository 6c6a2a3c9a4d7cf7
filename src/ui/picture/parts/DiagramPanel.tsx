/**
 * The diagram and its overview column. The scroll position is kept here, so that scrolling renders
 * only these two components again, and not the whole page.
 */
import type { VNode } from "preact"
import { useRef, useState } from "preact/hooks"
import type { Scene, Window } from "../model/Scene.ts"
import { DiagramView } from "./DiagramView.tsx"
import { Overview } from "./Overview.tsx"
import type { SetPosition } from "./usePosition.ts"

interface Props {
  readonly scene: Scene
  readonly selected: number
  readonly highlighted: ReadonlySet<number> | undefined
  readonly onSelect: SetPosition
}

export const DiagramPanel = (props: Props): VNode => {
  const [view, setView] = useState<Window>({ top: 0, height: 600 })
  const scrollTo = useRef<(top: number) => void>(() => undefined)
  return (
    <div class="diagram panel">
      <DiagramView {...props} onView={setView} scrollTo={scrollTo} />
      <Overview
        scene={props.scene}
        selected={props.selected}
        view={view}
        onScroll={(top) => scrollTo.current(top)}
      />
    </div>
  )
}
