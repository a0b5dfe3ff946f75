// Plays all drills that come with Concord. What they say is shown, and kept as the reports that tui/docs/drills.md points to.
import { spawn } from 'node:child_process';
import { createWriteStream, readdirSync } from 'node:fs';

const FOLDER = 'configs/drills';
const files = readdirSync(FOLDER).filter((name) => name.endsWith('.yaml'));
const words = ['dist/tui/main.js', 'drill', '--recordings', FOLDER, ...files.map((name) => `${FOLDER}/${name}`), ...process.argv.slice(2)];
const concord = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'inherit'] });
// Ctrl-C reaches the drills too, which clean up before they end.
process.on('SIGINT', () => {});
concord.stdout.pipe(createWriteStream(`${FOLDER}/reports.txt`));
concord.stdout.pipe(process.stdout);
concord.on('close', (code) => {
  process.exitCode = code ?? 1;
});
