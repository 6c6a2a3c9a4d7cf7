/**
 * Shortens the stack traces of a procedure's declared errors. Only their fields reach the caller,
 * so the trace is lost anyway, and capturing it costs more than all the rest of a command.
 */
const errors: { readonly name: string; stackTraceLimit?: number } = Error

/**
 * True if `Error.stackTraceLimit` can be changed. It can't with `--frozen-intrinsics`, or in
 * engines that lack it.
 */
const hasLimit = Object.getOwnPropertyDescriptor(Error, "stackTraceLimit")?.writable === true

/**
 * Wraps `work` so that errors created during a call have at most `framesMax` frames in their stack
 * traces.
 */
export const withFrames = <P extends ReadonlyArray<unknown>, A>(
  framesMax: number,
  work: (...given: P) => A
): (...given: P) => A =>
  !hasLimit ? work : (...given) => {
    const usual = errors.stackTraceLimit ?? 0
    if (usual <= framesMax) return work(...given)
    errors.stackTraceLimit = framesMax
    try {
      return work(...given)
    } finally {
      errors.stackTraceLimit = usual
    }
  }
