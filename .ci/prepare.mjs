// The `prepare` script: builds dist/. `npm install --global` runs it in a fresh clone without installing the
// dependencies first, so it installs them if the compiler is missing.
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';

if (!existsSync('node_modules/typescript')) {
  // npm passes its own flags on as variables. These flags override the ones that would redirect the install.
  const local = ['--global=false', '--location=project', `--prefix=${process.cwd()}`, '--include=dev'];
  const { status } = spawnSync('npm', ['ci', '--ignore-scripts', ...local], { stdio: ['ignore', 2, 2] });
  if (status !== 0) process.exit(status ?? 1);
}
await import('./build.mjs');
