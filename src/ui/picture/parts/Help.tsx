/** The dialog that explains the diagram's symbols and colors, and the keyboard shortcuts. */
import type { VNode } from "preact"
import { useEffect, useRef } from "preact/hooks"
import type { Mark } from "../../../testing/picture/Recording.ts"
import { canvasPen, readPalette } from "../draw/CanvasPen.ts"
import { drawSymbol } from "../draw/Symbols.ts"
import { marks } from "../model/Words.ts"
import { keys } from "./Keyboard.ts"

export const SymbolOf = ({ mark }: { readonly mark: Mark }): VNode => {
  const canvas = useRef<HTMLCanvasElement>(null)
  useEffect(() => {
    const context = canvas.current?.getContext("2d")
    if (canvas.current === null || context === null || context === undefined) return
    context.setTransform(2, 0, 0, 2, 0, 0)
    context.clearRect(0, 0, 22, 22)
    drawSymbol(canvasPen(context, readPalette(document.body)), mark, "term-0", 11, 11)
  })
  return <canvas ref={canvas} class="symbol" width={44} height={44} aria-hidden="true" />
}

export const Help = ({ isOpen, onClose }: { readonly isOpen: boolean; readonly onClose: () => void }): VNode => {
  const dialog = useRef<HTMLDialogElement>(null)
  useEffect(() => {
    if (isOpen) dialog.current?.showModal()
    else dialog.current?.close()
  }, [isOpen])
  return (
    <dialog ref={dialog} onClose={onClose} aria-labelledby="help-title">
      <form method="dialog" class="title">
        <h2 id="help-title">How to read this</h2>
        <button type="submit">Close</button>
      </form>
      <p>
        Each server has a lane, and time runs downward. Slanted lines are messages; a lost message ends in a cross. A
        lane has the color of the server's term, and a broad lane is a leader. Two broad lanes at the same height are
        two leaders. Bars on the right are requests of clients. Shaded areas are faults that the test caused.
      </p>
      <h3>Symbols</h3>
      <ul class="legend">
        {marks.map(([mark, name, meaning]) => (
          <li key={mark}>
            {isOpen && <SymbolOf mark={mark} />}
            <span>
              <b>{name}</b>: the server {meaning}
            </span>
          </li>
        ))}
      </ul>
      <h3>Keys</h3>
      <dl class="keys">
        {keys.map(([key, meaning]) => (
          <div key={key}>
            <dt>{key}</dt>
            <dd>{meaning}</dd>
          </div>
        ))}
      </dl>
    </dialog>
  )
}
