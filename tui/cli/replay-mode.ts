/** The `concord replay` subcommand: shows a recording in the TUI, without a cluster. */
import type { GlobalOptions } from '../config/global-options.js';
import { EXIT } from '../line-mode/exit-code.js';
import { standardError } from '../line-mode/standard-streams.js';
import type { Recording } from '../screen/recording/recording.js';
import { readRecording } from '../screen/recording/recording-file.js';
import { createReplayContext } from '../screen/replay-context.js';
import { hasFullScreenTerminal } from '../terminal/environment.js';
import { reportFailureAsText } from './run-and-report.js';

export async function runReplay(file: string, options: GlobalOptions): Promise<number> {
  let recording: Recording;
  try {
    recording = readRecording(file);
  } catch (error) {
    return reportFailureAsText(error, options.place);
  }
  if (!hasFullScreenTerminal()) {
    await standardError().writeLine('error: replay requires an interactive terminal that can display the TUI');
    return EXIT.usage;
  }
  return showRecording(recording, options.ascii);
}

export async function showRecording(recording: Recording, ascii: boolean): Promise<number> {
  const { runScreen } = await import('../screen/app.js');
  return runScreen(createReplayContext(recording, ascii));
}
