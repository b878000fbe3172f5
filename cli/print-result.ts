import { print } from './io.ts'

/** Prints a command's result on stdout: as JSON with `--json`, and otherwise as the text that `render` returns. */
export function printResult<View>(
  { json }: { readonly json: boolean },
  view: View,
  render: (view: View, nowMs: number) => string,
): void {
  print(json ? JSON.stringify(view, null, 2) : render(view, Date.now()))
}
