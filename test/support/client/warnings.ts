/** Captures and returns the process warnings that `run` emits, instead of printing them. */
export async function captureWarnings(run: () => unknown): Promise<string[]> {
  const warnings: string[] = [];
  const { emitWarning } = process;
  process.emitWarning = (warning) => void warnings.push(String(warning));
  try {
    await run();
  } finally {
    process.emitWarning = emitWarning;
  }
  return warnings;
}
