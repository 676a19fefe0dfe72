import java.io.File;
import java.nio.file.Files;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.compress.Compression;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.record.internal.SimpleRecord;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.server.util.KafkaScheduler;
import org.apache.kafka.storage.internals.log.*;
import org.apache.kafka.storage.log.metrics.BrokerTopicStats;

/**
 * Shows that Kafka's log has no leader epoch after a crash, if its start had reached its end. It needs Kafka's jars:
 *
 * <pre>
 * java -cp 'kafka/libs/*' ForgottenEpochs.java
 * </pre>
 *
 * The exit code is 1 if only the follower that has deleted all its records forgets their epoch, and 0 otherwise.
 */
public class ForgottenEpochs {
  static final int EPOCH = 7, RECORDS = 3;

  public static void main(String[] args) throws Exception {
    boolean controlKeepsEpoch = epochAfterCrash(RECORDS - 1).isPresent();
    boolean keepsEpoch = epochAfterCrash(RECORDS).isPresent();
    System.exit(controlKeepsEpoch && !keepsEpoch ? 1 : 0);
  }

  /** A follower copies some records, adopts its leader's log start, and crashes before any checkpoint. */
  static Optional<Integer> epochAfterCrash(long logStart) throws Exception {
    File dir = Files.createDirectory(Files.createTempDirectory("epochs").resolve("orders-0")).toFile();
    KafkaScheduler scheduler = new KafkaScheduler(1);
    scheduler.startup();

    UnifiedLog log = load(dir, scheduler);
    for (long offset = 0; offset < RECORDS; offset++) {
      var record = new SimpleRecord(new byte[] {1});
      log.appendAsFollower(MemoryRecords.withRecords(offset, Compression.NONE, EPOCH, record), EPOCH);
    }
    log.updateHighWatermark(RECORDS);
    log.maybeIncrementLogStartOffset(logStart, LogStartOffsetIncrementReason.LeaderOffsetIncremented);

    // The scheduler writes the shorter epoch cache. The log is never closed.
    scheduler.scheduleOnce("wait", () -> {}).get();
    UnifiedLog loaded = load(dir, scheduler);
    System.out.printf(
        "With log start %d, the loaded log has the offsets %d to %d, and its latest epoch is %s.%n",
        logStart, loaded.logStartOffset(), loaded.logEndOffset() - 1, loaded.latestEpoch());
    return loaded.latestEpoch();
  }

  static UnifiedLog load(File dir, KafkaScheduler scheduler) throws Exception {
    long checkpoint = 0;
    int expirationMs = 600_000;
    boolean wasShutdownClean = false;
    return UnifiedLog.create(
        dir, new LogConfig(Map.of()), checkpoint, checkpoint, scheduler, new BrokerTopicStats(), Time.SYSTEM,
        expirationMs, new ProducerStateManagerConfig(expirationMs, false), expirationMs,
        new LogDirFailureChannel(1), wasShutdownClean, Optional.empty());
  }
}
