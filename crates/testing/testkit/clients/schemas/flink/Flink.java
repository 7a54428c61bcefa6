import java.nio.charset.StandardCharsets;
import java.util.Base64;
import org.apache.flink.avro.shaded.org.apache.avro.Schema;
import org.apache.flink.avro.shaded.org.apache.avro.generic.GenericRecord;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroDeserializationSchema;
import org.apache.flink.formats.avro.registry.confluent.ConfluentRegistryAvroSerializationSchema;

/**
 * Reads a record with Flink's format, and prints it written anew. The arguments are the registry's URL, the subject to write to, and the record in
 * base64. Standard input has the schema to read and write with.
 */
public class Flink {
    public static void main(String[] arguments) throws Exception {
        String registry = arguments[0];
        Schema schema = new Schema.Parser().parse(new String(System.in.readAllBytes(), StandardCharsets.UTF_8));
        byte[] read = Base64.getDecoder().decode(arguments[2]);
        GenericRecord record = ConfluentRegistryAvroDeserializationSchema.forGeneric(schema, registry).deserialize(read);
        byte[] written = ConfluentRegistryAvroSerializationSchema.forGeneric(arguments[1], schema, registry).serialize(record);
        System.out.print(Base64.getEncoder().encodeToString(written));
    }
}
