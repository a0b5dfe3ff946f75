/** Runs the measurements of `concord bench file`, in sizes that are short enough to repeat. */
import { connect } from '../../../protocol/client/index.js';
import { benchFiles } from '../../../tui/tools/bench/files.js';
import type { FileBenchResult } from '../../../tui/tools/bench/measurement/results.js';

const SIZES = { size: 64 * 2 ** 20, files: 1000 };

/** Returns the result of each step by its title. */
export async function measureFiles(nodes: readonly string[]): Promise<Map<string, FileBenchResult>> {
  await using cluster = await connect({ nodes });
  const results = new Map<string, FileBenchResult>();
  await benchFiles({ cluster, pids: new Map() }, SIZES, new AbortController().signal, (result) => {
    const { files, size, what } = result;
    const subject =
      files === 1 ? `1 file of ${size / 2 ** 20} MiB` : `${files.toLocaleString('en-US')} files of ${size / 1024} KiB`;
    results.set(`${subject}, ${what}`, result);
  });
  return results;
}
