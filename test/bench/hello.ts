// The baseline of startup.ts.
console.log("hello");
