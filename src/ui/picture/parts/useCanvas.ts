/** Draws on a canvas whenever its size, its colors or its content change. */
import { type RefObject } from "preact"
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks"
import { canvasPen, readPalette } from "../draw/CanvasPen.ts"
import type { Pen } from "../draw/Pen.ts"

export interface Size {
  readonly width: number
  readonly height: number
}

/** Returns the size of an element, and follows its changes. */
export const useSize = (element: RefObject<HTMLElement | null>): Size => {
  const [size, set] = useState<Size>({ width: 0, height: 0 })
  useLayoutEffect(() => {
    const { current } = element
    if (current === null) return undefined
    const measure = (): void => set({ width: current.clientWidth, height: current.clientHeight })
    measure()
    const observer = new ResizeObserver(measure)
    observer.observe(current)
    return () => observer.disconnect()
  }, [element])
  return size
}

/**
 * Returns a number that rises whenever the page's colors change: on a switch between light and dark
 * mode, and when printing begins or ends.
 */
const useColorChanges = (): number => {
  const [count, set] = useState(0)
  useEffect(() => {
    const changed = (): void => set((count) => count + 1)
    const queries = ["(prefers-color-scheme: dark)", "print"].map((query) => matchMedia(query))
    for (const query of queries) query.addEventListener("change", changed)
    return () => {
      for (const query of queries) query.removeEventListener("change", changed)
    }
  }, [])
  return count
}

/**
 * Calls `draw` after every render. With `inputs`, calls it only when one of them, the size or the
 * colors have changed.
 */
export const useCanvas = (
  canvas: RefObject<HTMLCanvasElement | null>,
  { height, width }: Size,
  draw: (pen: Pen) => void,
  inputs?: ReadonlyArray<unknown>
): void => {
  const colors = useColorChanges()
  const palette = useRef<readonly [changes: number, colorOf: ReturnType<typeof readPalette>]>(undefined)
  useLayoutEffect(() => {
    const { current } = canvas
    const context = current?.getContext("2d")
    if (current === null || context === null || context === undefined || width === 0) return
    if (palette.current?.[0] !== colors) palette.current = [colors, readPalette(document.body)]
    const ratio = devicePixelRatio
    const columns = Math.round(width * ratio)
    const rows = Math.round(height * ratio)
    if (current.width !== columns || current.height !== rows) {
      current.width = columns
      current.height = rows
    }
    context.setTransform(ratio, 0, 0, ratio, 0, 0)
    context.globalAlpha = 1
    context.clearRect(0, 0, width, height)
    draw(canvasPen(context, palette.current?.[1] ?? (() => "#888")))
  }, inputs === undefined ? undefined : [...inputs, width, height, colors])
}
