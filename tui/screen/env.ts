/** Sets environment variables that React and Ink read when they load. Import this first, for its side effect. */

// React's development build costs 50 % more per frame, and retains an entry for every frame.
process.env['NODE_ENV'] ??= 'production';
