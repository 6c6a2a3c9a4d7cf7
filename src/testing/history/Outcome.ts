/** The outcome of a request, as far as its client knows it. */
export type Outcome<A> =
  | { readonly _tag: "Done"; readonly value: A }
  | { readonly _tag: "NotApplied" }
  | { readonly _tag: "Unknown" }
