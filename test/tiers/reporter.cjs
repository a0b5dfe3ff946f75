// Mocha's default reporter, which also writes the FileResults (stage-runner.ts) of the run to the file in its option
// `output`. Mocha loads a reporter with `require`.
const { writeFileSync } = require('node:fs');
const { relative } = require('node:path');
const { reporters } = require('mocha');

module.exports = class FileReporter extends reporters.Spec {
  constructor(runner, options) {
    super(runner, options);
    const results = {};
    let path = 'mocha';
    // A root hook has no file, so it counts for the file of the preceding test.
    const resultOf = (file) => {
      if (file) path = relative('.', file);
      results[path] ??= { passed: 0, failures: [], duration_ms: 0 };
      return results[path];
    };
    const addDuration = ({ file, duration }) => {
      if (file) resultOf(file).duration_ms += duration ?? 0;
    };
    runner.on('test end', addDuration);
    runner.on('hook end', addDuration);
    runner.on('pass', ({ file }) => resultOf(file).passed++);
    runner.on('fail', (test, error) => {
      const [reason] = `${error?.message}`.trim().split('\n');
      // If a worker cannot load a file or crashes, only the error names the file.
      resultOf(test.file ?? error?.file).failures.push(`${test.fullTitle().trim()}: ${reason}`);
    });
    runner.once('end', () => writeFileSync(options.reporterOption.output, JSON.stringify(results)));
  }
};
