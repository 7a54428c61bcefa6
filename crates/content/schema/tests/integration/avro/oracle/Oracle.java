import java.io.*;
import java.lang.reflect.*;
import java.math.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.*;
import java.time.format.DateTimeFormatter;
import java.util.*;

import com.fasterxml.jackson.databind.ObjectMapper;
import org.apache.avro.*;
import org.apache.avro.SchemaCompatibility.*;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

/**
 * Answers each line of its input with one line, as Java's Avro sees it. Tabs separate the parts of both.
 *
 * <p>In: a writer's schema, a reader's schema, and data of the writer in base64 or a dash. Out: the verdict, the reader's schema as Avro prints it,
 * and the data as plain JSON.
 */
public class Oracle {
    static final ObjectMapper JSON = new ObjectMapper();

    public static void main(String[] arguments) throws Exception {
        var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintWriter(System.out, false, StandardCharsets.UTF_8);
        for (String line; (line = in.readLine()) != null; ) {
            out.println(answer(line.split("\t", -1)));
        }
        out.flush();
    }

    static String answer(String[] parts) throws Exception {
        // Its check of defaults refuses a valid one that holds a record whose definition has not ended yet.
        Schema writer = new Schema.Parser().setValidateDefaults(false).parse(parts[0]);
        Schema reader = new Schema.Parser().setValidateDefaults(false).parse(parts[1]);
        String verdict, value = "-";
        try {
            verdict = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
            if (verdict.equals("COMPATIBLE") && !holds(reader, writer)) {
                verdict = "RETRACTED";
            }
        } catch (AvroRuntimeException | InvocationTargetException error) {
            // It throws if a field matches two of the writer's.
            verdict = "THROWS";
        }
        if (!parts[2].equals("-")) {
            var decoder = DecoderFactory.get().binaryDecoder(Base64.getDecoder().decode(parts[2]), null);
            var data = new GenericData().setFastReaderEnabled(false);
            Object datum = new GenericDatumReader<>(writer, writer, data).read(null, decoder);
            value = decoder.isEnd() ? JSON.writeValueAsString(plain(writer, datum)) : "bytes are left";
        }
        return verdict + "\t" + reader + "\t" + value;
    }

    /**
     * Avro's checker assumes that a recursive pair resolves, and keeps what it concluded from that even if the pair then fails. So this asks it
     * again, with only the failures in its memory, until no new one comes up.
     */
    static boolean holds(Schema reader, Schema writer) throws Exception {
        var type = Class.forName(SchemaCompatibility.class.getName() + "$ReaderWriterCompatibilityChecker");
        var constructor = type.getDeclaredConstructor();
        var check = type.getDeclaredMethod("getCompatibility", Schema.class, Schema.class);
        var field = type.getDeclaredField("mMemoizeMap");
        AccessibleObject.setAccessible(new AccessibleObject[] {constructor, check, field}, true);
        Object checker = constructor.newInstance();
        var memory = ((Map<?, ?>) field.get(checker)).values();
        for (int failures = -1; failures < memory.size(); memory.removeIf(Oracle::accepts)) {
            failures = memory.size();
            if (!accepts(check.invoke(checker, reader, writer))) {
                return false;
            }
        }
        return true;
    }

    static boolean accepts(Object result) {
        return ((SchemaCompatibilityResult) result).getCompatibility() == SchemaCompatibilityType.COMPATIBLE;
    }

    static Object plain(Schema schema, Object datum) {
        String logical = schema.getLogicalType() == null ? "" : schema.getLogicalType().getName();
        var object = new LinkedHashMap<String, Object>();
        switch (schema.getType()) {
            case UNION:
                return plain(schema.getTypes().get(GenericData.get().resolveUnion(schema, datum)), datum);
            case RECORD:
                schema.getFields().forEach(it -> object.put(it.name(), plain(it.schema(), ((GenericRecord) datum).get(it.pos()))));
                return object;
            case MAP:
                ((Map<?, ?>) datum).forEach((key, it) -> object.put(key.toString(), plain(schema.getValueType(), it)));
                return object;
            case ARRAY:
                return ((List<?>) datum).stream().map(it -> plain(schema.getElementType(), it)).toList();
            case STRING, ENUM:
                return datum.toString();
            case FIXED:
                return Base64.getEncoder().encodeToString(((GenericFixed) datum).bytes());
            case BYTES:
                byte[] bytes = ((ByteBuffer) datum).array();
                return logical.equals("decimal") ? new BigDecimal(new BigInteger(bytes), 2) : Base64.getEncoder().encodeToString(bytes);
            default:
                return switch (logical) {
                    case "date" -> LocalDate.ofEpochDay((Integer) datum).toString();
                    case "timestamp-millis" -> Instant.ofEpochMilli((Long) datum).atOffset(ZoneOffset.UTC).format(DateTimeFormatter.ISO_DATE_TIME);
                    default -> datum;
                };
        }
    }
}
