package thalweg;

/** A test needs something that only Apache Kafka has. It is an error, because the tests' waits swallow exceptions. */
final class Unfit extends Error {
    private static final long serialVersionUID = 1;

    Unfit(String what) {
        super("the test needs " + what);
    }
}
