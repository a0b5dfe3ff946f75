/**
 * A program that tries to lock a directory and prints the result. Arguments: the directory, the platform to emulate,
 * and `exit` to exit normally instead of running until it is killed.
 */
const [directory = '', platform, ending] = process.argv.slice(2);
Object.defineProperty(process, 'platform', { value: platform });
// A static import would load the module before the platform is replaced.
const { lockDirectory } = await import('../../../protocol/platform/directory-lock.js');
console.log(await lockDirectory(directory, 'node').catch((error: Error) => error.message));
if (ending === 'exit') process.exit(0);
setInterval(() => {}, 1000);
